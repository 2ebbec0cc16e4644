"""Delays and counts the flushes of servers."""

import struct
from pathlib import Path

from tests.harness import CHECKOUT, call

FLUSH_MS = 5  # as on a network disk
NUMBERS = Path("disk")


def slow_disks() -> dict[str, str]:
    """The variables with which a server's flushes are delayed."""
    library = Path("preload.so").resolve()
    call(["rustc", "--edition=2024", "-o", library, CHECKOUT / "bench/sessions/preload.rs"])
    NUMBERS.write_bytes(struct.pack("3Q", 0, FLUSH_MS, 0))
    return {"LD_PRELOAD": str(library), "BENCH_DISK": str(NUMBERS.resolve())}


def flushes() -> int:
    """Of all those servers together."""
    return int(struct.unpack("3Q", NUMBERS.read_bytes())[2])
