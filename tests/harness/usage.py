"""The CPU time, the memory and the disk that processes use."""

import contextlib
import os
import time
from pathlib import Path


def cpu_seconds(pid: int) -> float:
    """The scheduler's count in nanoseconds, over all threads, including those that have ended."""
    return time.clock_gettime(~pid << 3 | 2)  # the clock that clock_getcpuclockid names


def memory_bytes(pid: int, field: str) -> int:
    """A field of smaps_rollup, such as Pss."""
    words = Path(f"/proc/{pid}/smaps_rollup").read_text().split()
    return int(words[words.index(f"{field}:") + 1]) * 1024


def written_bytes(pid: int) -> int:
    """What the process has caused to be written to a disk, in whole pages."""
    return io_bytes(pid, "write_bytes")


def io_bytes(pid: int, field: str) -> int:
    """A field of /proc/PID/io, such as rchar."""
    words = Path(f"/proc/{pid}/io").read_text().split()
    return int(words[words.index(f"{field}:") + 1])


def cpu_seconds_of_all() -> float:
    """Of the processes in this namespace, and of the children that they have waited for."""
    ticks = 0
    for file in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has just ended
            ticks += sum(map(int, (file / "stat").read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")
