"""What a write costs an agent that receives it and stores it."""

import asyncio
import contextlib
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from rig import Group, Member, Rig
from table import Table

RATE, ROUNDS = 50, 2
SYNCS = ["syscalls:sys_enter_fsync", "syscalls:sys_enter_fdatasync"]
METHOD = """\
One of three agents with data directories gets {rate} writes per second for {seconds} s. The
figures are per write, and the mean of the two other agents in two runs. They include one more
second, in which the last writes are stored. `perf` counts the calls of `fsync` and `fdatasync`.
The bytes are `write_bytes` of `/proc/PID/io`, which leaves out the journal of the file system."""


async def measure(rig: Rig) -> Table:
    seconds = 1 if rig.quick else 5
    costs: dict[str, float] = defaultdict(float)
    for _ in range(ROUNDS):
        async with rig.cluster("disk", 3, disk=True) as group:
            for name, cost in (await per_write(group, seconds)).items():
                costs[name] += cost / ROUNDS
    table = Table("Storing a received write", METHOD.format(rate=RATE, seconds=seconds))
    table.add("fsyncs", costs["fsyncs"])
    table.add("written to disk, kB", costs["kB"])
    table.add("CPU, µs", costs["µs"])
    return table


async def per_write(group: Group, seconds: int) -> dict[str, float]:
    writer, *receivers = group.members

    def counters() -> dict[str, float]:
        cpu = sum(it.cpu_seconds() for it in receivers)
        return {"kB": sum(map(written_bytes, receivers)) / 1000, "µs": cpu * 1e6}

    await group.write([writer], RATE, 0.2)  # the first write creates the keyspace
    await asyncio.sleep(0.8)
    with counting_syncs(receivers) as syncs:
        before = counters()
        keys = await group.write([writer], RATE, seconds)
        await asyncio.sleep(1)
        costs = {name: value - before[name] for name, value in counters().items()}
    costs["fsyncs"] = sum(syncs)
    if not costs["fsyncs"] or not costs["kB"]:
        raise SystemExit(f"FAILED: the receivers stored nothing, or /var/tmp is no disk: {costs}")
    return {name: cost / len(keys) / len(receivers) for name, cost in costs.items()}


def written_bytes(member: Member) -> int:
    words = Path(f"/proc/{member.process.pid}/io").read_text().split()
    return int(words[words.index("write_bytes:") + 1])


@contextlib.contextmanager
def counting_syncs(members: list[Member]) -> Iterator[list[int]]:
    """The list is filled at the end. Unlike strace, perf does not stop the agents."""
    pids = ",".join(str(it.process.pid) for it in members)
    # The shell says that perf is counting, and keeps it running until its input is closed.
    command = ["perf", "stat", "-x,", "-e", ",".join(SYNCS), "-p", pids, "sh", "-c", "echo; cat"]
    counts: list[int] = []
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as perf:
        assert perf.stdout
        if not perf.stdout.readline():
            raise SystemExit(f"FAILED: perf cannot count system calls: {perf.communicate()[1]}")
        yield counts
        report = perf.communicate()[1]
    rows = [line.split(",") for line in report.splitlines()]
    counts += [int(row[0]) for row in rows if row[2:3] and row[2] in SYNCS and row[0].isdigit()]
    if len(counts) != len(SYNCS):
        raise SystemExit(f"FAILED: perf did not count {SYNCS}: {report}")
