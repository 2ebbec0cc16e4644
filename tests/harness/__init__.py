"""What the integration tests and the benchmarks share. ../README.md describes it."""

from .agents import PREFERRED, Agent, Cluster, toml
from .hosts import Host, Sandbox, add_switches, network_of, shell
from .support import CHECKOUT, LOGS, TIDINGS, Process, call, commands, free_port, request, steps
from .waiting import LONG_PATIENCE, PATIENCE, Failed, eventually, require, wait, wait_long

__all__ = [
    "CHECKOUT",
    "LOGS",
    "LONG_PATIENCE",
    "PATIENCE",
    "PREFERRED",
    "TIDINGS",
    "Agent",
    "Cluster",
    "Failed",
    "Host",
    "Process",
    "Sandbox",
    "add_switches",
    "call",
    "commands",
    "eventually",
    "free_port",
    "network_of",
    "request",
    "require",
    "shell",
    "steps",
    "toml",
    "wait",
    "wait_long",
]
