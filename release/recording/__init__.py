"""The parts of release/record.py."""
