"""Runs on a host: makes /etc/tidings match the files on standard input, and lets the agent load it.

The action `tidings_files` sends this script, and reads the JSON that it prints. It leaves the work
to `tidings setup install`.
"""

from __future__ import annotations

import base64
import grp
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any


def deploy(entries: dict[str, Any], dry_run: bool, force: bool = False) -> Any:
    try:
        grp.getgrnam("tidings")
    except KeyError:
        if dry_run:
            return {"changed": True, "needs_restart": []}
        sys.exit("the package is not installed: run deploy.yml -e tidings_package=FILE")

    # In memory, so that no secret stays on a disk if this script is killed.
    with tempfile.TemporaryDirectory(dir="/run") as staged:
        for name, entry in entries.items():
            write(Path(staged, name), entry)
        command = ["tidings", "setup", "install", "--json", staged]
        command += ["--dry-run"] * dry_run + ["--force"] * force
        done = subprocess.run(command, check=False, capture_output=True, text=True)

    if done.returncode:
        sys.exit(f"`{' '.join(command)}` failed: {done.stderr}")
    return json.loads(done.stdout)


def write(path: Path, entry: dict[str, Any]) -> None:
    if entry["content"] is None:
        path.mkdir()
    else:
        path.write_bytes(base64.b64decode(entry["content"]))
    path.chmod(entry["mode"])


if __name__ == "__main__":
    print(json.dumps(deploy(**json.load(sys.stdin))))
