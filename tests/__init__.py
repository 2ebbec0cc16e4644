"""The integration tests, with real agents and the programs of others."""
