"""The parts of tests/locks/run: hosts, their agents, and the clients that hold locks."""
