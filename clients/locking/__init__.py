"""The parts of clients/failover: hosts, their agents, and the clients that hold locks."""
