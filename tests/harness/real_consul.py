"""Installs Consul into target/clients, and runs its agents on loopback."""

import json
import shutil
from collections.abc import Mapping
from pathlib import Path

from tests.harness.support import INSTALLED, call, once

VERSION = "1.7.3"


def install() -> Path:
    return from_conda_forge("consul", VERSION)


def from_conda_forge(package: str, version: str, command: str | None = None) -> Path:
    """Returns the program of a package, which is installed first if necessary."""
    name = f"{package}-{version}"
    program = Path(INSTALLED, name, "bin", command or package)

    def fetch(to: Path) -> None:
        if not shutil.which("micromamba"):
            raise SystemExit(
                f"FAILED: {package} {version} is installed from conda-forge with micromamba. "
                f"Install micromamba, or put that version at {program}."
            )
        to.rmdir()  # micromamba makes the directory itself
        create = ["micromamba", "create", "--quiet", "--yes", "--no-deps", "--prefix", to]
        call([*create, "--channel", "conda-forge", f"{package}={version}"])

    once(name, fetch)
    return program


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
