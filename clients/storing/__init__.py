"""The parts of clients/store-faults."""
