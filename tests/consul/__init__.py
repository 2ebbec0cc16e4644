"""Clients of Consul, a comparison with it, and a migration from it."""
