"""Builds the previous release from the history, with the libraries of its own lock file."""

import fcntl
import hashlib
import os
import shutil
import subprocess
from pathlib import Path

from tests.harness import CHECKOUT
from tests.harness.support import CACHE


def previous() -> Path | None:
    """The binary in PREVIOUS_BIN, or a build of release/previous. A shallow clone has none."""
    if named := os.environ.get("PREVIOUS_BIN"):
        return Path(named)
    ask = ["git", "rev-parse", "--is-shallow-repository"]
    if subprocess.run(ask, check=False, cwd=CHECKOUT, capture_output=True).stdout != b"false\n":
        return None

    commit = (CHECKOUT / "release/previous").read_text().strip()
    binary = CACHE / "releases" / f"{commit}-{cache_key()}" / "tidings"
    binary.parent.mkdir(parents=True, exist_ok=True)
    with open(binary.with_name("lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # another run may be building too
        if not binary.exists():
            build(commit, binary)
    return binary


def cache_key() -> str:
    """Another compiler, or another recipe in this file, gives another binary."""
    compiler = subprocess.check_output(["rustc", "--version", "--verbose"], cwd=CHECKOUT)
    return hashlib.sha256(compiler + Path(__file__).read_bytes()).hexdigest()[:12]


def build(commit: str, binary: Path) -> None:
    print(f"building the previous release ({commit[:7]}), which takes some minutes", flush=True)
    source = binary.with_name("source")
    shutil.rmtree(source, ignore_errors=True)
    source.mkdir(parents=True)
    archive = subprocess.check_output(["git", "archive", commit], cwd=CHECKOUT)
    subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
    command = ["cargo", "build", "--locked", "--target-dir", "target", "-p", "tidings-agent"]
    subprocess.run(command, cwd=source, check=True)
    (source / "target/debug/tidings").rename(binary)
    shutil.rmtree(source)
