"""Sends the same requests to Consul and Tidings, and compares the answers."""
