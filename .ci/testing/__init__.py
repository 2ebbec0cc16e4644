"""The parts of .ci/test."""
