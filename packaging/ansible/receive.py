"""Runs on a host: makes /etc/tidings match the files on standard input, and lets the agent load it.

The action `tidings_files` sends this script, and reads the JSON that it prints. It leaves the work
to `tidings setup install`. Only a host of release 0.6 or earlier gets its files from the script.
"""

from __future__ import annotations

import base64
import grp
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

ROOT = Path("/etc/tidings")
# Lists what was deployed. Only that is ever removed, because other programs may add service files.
MANIFEST = ROOT / ".deployed"


def deploy(entries: dict[str, Any], dry_run: bool, force: bool = False) -> Any:
    try:
        group = grp.getgrnam("tidings").gr_gid
    except KeyError:
        if dry_run:
            return {"changed": True, "needs_restart": []}
        sys.exit("the package is not installed: run deploy.yml -e tidings_package=FILE")

    asked = subprocess.run(
        ["tidings", "help", "setup", "install"], check=False, capture_output=True
    )
    if asked.returncode == 0:
        return install(entries, ["--dry-run"] * dry_run + ["--force"] * force)

    if not force:
        check_history(entries)
    return write_in_place(entries, dry_run, group)


def install(entries: dict[str, Any], flags: list[str]) -> Any:
    # In memory, so that no secret stays on a disk if this script is killed.
    with tempfile.TemporaryDirectory(dir="/run") as staged:
        for name, entry in entries.items():
            write(Path(staged, name), entry, 0)
        return json.loads(run(" ".join(["tidings setup install --json", staged, *flags])))


def check_history(entries: dict[str, Any]) -> None:
    """Refuses files that would undo a rotation or a revocation, or are of another cluster."""
    name = "history.txt" if (ROOT / "history.txt").exists() else "authorities.txt"
    if not (ROOT / name).exists():
        return

    lines = (ROOT / name).read_text().splitlines()
    steps = [line for line in lines if line.startswith("step ")]
    required = steps[-1:] or [line for line in lines if line.startswith("authority ")]

    offered = base64.b64decode(entries.get(name, {}).get("content", "")).decode()
    if not any(line.split()[1] in offered for line in required):
        sys.exit("these files are of an older copy of the folder, or of another cluster")


def write_in_place(entries: dict[str, Any], dry_run: bool, group: int) -> dict[str, Any]:
    earlier = read_manifest()
    written = [name for name, entry in entries.items() if differs(ROOT / name, entry, group)]
    removed = sorted(earlier - set(entries), reverse=True)
    result = {"written": written, "removed": removed, "needs_restart": []}
    has_changes = bool(written) or earlier != set(entries)
    if dry_run:
        return {**result, "changed": has_changes or not is_running()}

    # The agent that the package has started is a cluster of its own, which no reload can change.
    if not earlier and not (ROOT / "node.cert").exists():
        run("systemctl stop tidings")

    if has_changes:
        # In this order, an interruption leaves no file that the manifest does not know.
        for name in removed:
            remove(ROOT / name)
        manifest = {"version": 1, "names": sorted(entries)}
        replace(MANIFEST, json.dumps(manifest).encode(), 0o640, group)
        for name in written:
            write(ROOT / name, entries[name], group)

    if not is_running():
        run("systemctl start tidings")
        return {**result, "changed": True}

    # Also without changes: the last run may have ended before the reload, or before a restart.
    # `systemctl reload` would not say what needs one.
    reloaded = json.loads(
        run("env TIDINGS_RELOAD_SOCKET=/run/tidings/reload tidings reload --json")
    )
    return {**result, **reloaded, "changed": has_changes or bool(reloaded["changed"])}


def read_manifest() -> set[str]:
    if not MANIFEST.exists():
        return set()

    try:
        manifest = json.loads(MANIFEST.read_bytes())
        if manifest["version"] != 1:
            raise ValueError(f"it has version {manifest['version']}, expected 1")
        names = set(manifest["names"])
    except (ValueError, KeyError, TypeError) as error:
        sys.exit(f"cannot read {MANIFEST} ({error}): delete it, and old files by hand")
    return names


def differs(path: Path, entry: dict[str, Any], group: int) -> bool:
    if not path.exists():
        return True

    status = path.stat()
    if (status.st_mode & 0o777, status.st_uid, status.st_gid) != (entry["mode"], 0, group):
        return True

    content = None if path.is_dir() else base64.b64encode(path.read_bytes()).decode()
    return bool(content != entry["content"])


def write(path: Path, entry: dict[str, Any], group: int) -> None:
    if entry["content"] is None:
        path.mkdir(exist_ok=True)
        os.chown(path, 0, group)
        path.chmod(entry["mode"])
    else:
        replace(path, base64.b64decode(entry["content"]), entry["mode"], group)


def replace(path: Path, content: bytes, mode: int, group: int) -> None:
    draft = path.with_name(".deploying")
    draft.unlink(missing_ok=True)
    with open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        os.fchown(file.fileno(), 0, group)
        os.fchmod(file.fileno(), mode)
        file.write(content)
        file.flush()
        os.fsync(file.fileno())

    draft.replace(path)


def remove(path: Path) -> None:
    if not path.is_dir():
        path.unlink(missing_ok=True)
    elif not any(path.iterdir()):
        path.rmdir()


def is_running() -> bool:
    # An agent that still waits for its seeds is "activating". `start` would leave it its old files.
    return int(run("systemctl show --property MainPID --value tidings")) != 0


def run(command: str) -> str:
    done = subprocess.run(command.split(), check=False, capture_output=True, text=True)
    if done.returncode:
        sys.exit(f"`{command}` failed: {done.stderr}")
    return done.stdout


if __name__ == "__main__":
    print(json.dumps(deploy(**json.load(sys.stdin))))
