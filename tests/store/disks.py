"""Snapshots of a data directory, and damage to its files."""

import os
import random
import signal
import subprocess
from pathlib import Path

from tests.harness import call

DAMAGES = ["flip a bit", "zero a page", "cut", "delete", "replace"]
PAGE = 4096


def snapshot(process: subprocess.Popen[bytes], data: Path, to: Path) -> None:
    """Copies the files of one moment, as a snapshot of the disk does."""
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    try:
        call(["cp", "--archive", data, to])
    finally:
        process.send_signal(signal.SIGCONT)


def roll_back(data: Path, to: Path) -> None:
    """Writes into the files that exist, so that the agent cannot take them for copies."""
    for path in sorted(data.rglob("*"), reverse=True):
        if not (to / path.relative_to(data)).exists():
            path.rmdir() if path.is_dir() else path.unlink()
    call(["cp", "--archive", f"{to}/.", data])


def damage(file: Path, kind: str, chance: random.Random) -> str:
    """Returns what it has done. It aims at the part of the file that is in use."""
    with file.open("r+b") as opened:
        content = opened.read()
        at = chance.randrange(max(1, len(content.rstrip(b"\0"))))
        match kind:
            case "flip a bit" if content:
                os.pwrite(opened.fileno(), bytes([content[at] ^ 1 << chance.randrange(8)]), at)
            case "zero a page":
                at -= at % PAGE
                os.pwrite(opened.fileno(), bytes(len(content[at : at + PAGE])), at)
            case "cut":
                opened.truncate(at)
            case "delete":
                file.unlink()
            case _:
                file.unlink()
                file.write_bytes(chance.randbytes(at + 1))
    return f"{kind} at byte {at} of {len(content)}"
