"""Runs agents of Consul on loopback."""

import json
from collections.abc import Mapping
from pathlib import Path

from . import peers

VERSION = peers.version("consul")


def install() -> Path:
    return peers.path("consul")


def command(directory: Path, settings: Mapping[str, object]) -> list[str]:
    """Writes the settings of an agent into its directory, and returns the command that runs it."""
    common = {
        "data_dir": str(directory / "data"),
        "disable_update_check": True,
        "disable_host_node_id": True,
        "performance": {"raft_multiplier": 1},  # as advised for production; elects a leader sooner
    }
    file = directory / "consul.json"
    file.write_text(json.dumps({**common, **settings}))
    return [str(install()), "agent", "-config-file", str(file)]
