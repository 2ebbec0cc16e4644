"""The parts of the test of the Redis port."""
