"""The parts of tests/store/run faults."""
