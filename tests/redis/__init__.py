"""The Redis port, beside Valkey and with the clients of Redis."""
