"""The bytes, the CPU time and the delay of an update in a cluster of fifty."""

import asyncio
import contextlib
import json
import socket
import time
from dataclasses import dataclass, field

import network
import predict
from rig import PATIENCE, STORAGE, Group, Member, Rig
from table import Table

RATE = 10
METHOD = """\
Random agents among {size} get {rate} writes per second in all. Watches cost the agents CPU time,
so each run has two windows. It begins {settle} s after the agents have joined.

- **Bytes and CPU** are measured for {window} s without any watch, and divided by the updates and
  the agents. nftables counts all UDP and TCP between agents, with IP headers. Probes are
  included in both figures, and the writer's HTTP request in the CPU time.
- **Times** come from the next {watched} s, with a watch on every agent. An update's time runs
  from the writer's `at_ms` to the last agent's, to a millisecond. The observer reads the watches
  only afterwards. All agents share the machine's cores, so the times are mostly spent waiting
  for one.

There are two runs with data directories and one without. The p99 of so few updates is
their second or third longest time, and so varies between runs.

Without data directories, the CPU time is mostly that of waking up for a packet, its
acknowledgement and the writer's request."""


@dataclass
class Totals:
    deliveries: int = 0
    bytes: int = 0
    cpu_seconds: float = 0
    times_ms: list[int] = field(default_factory=list)


async def measure(rig: Rig) -> Table:
    size, settle, window = (5, 1, 1) if rig.quick else (50, 4, 7)
    method = METHOD.format(size=size, rate=RATE, settle=settle, window=window, watched=2 * window)
    table = Table("Spreading an update", method)
    for disk, rounds in [(True, 2), (False, 1)]:
        totals = Totals()
        for _ in range(rounds):
            async with rig.cluster("spread", size, disk) as group:
                await asyncio.sleep(settle)
                await add_costs(group, window, totals)
                totals.times_ms += await times_ms(group, 2 * window)
        label, count = STORAGE[disk], totals.deliveries
        table.add(f"{label}: bytes per update and member", totals.bytes / count)
        table.add(f"{label}: CPU per update and member, µs", 1e6 * totals.cpu_seconds / count)
        for percent in [50, 99]:
            what = f"p{percent} of {len(totals.times_ms)} updates until all have one, ms"
            table.add(f"{label}: {what}", predict.quantile(totals.times_ms, percent / 100))
    return table


async def add_costs(group: Group, seconds: int, totals: Totals) -> None:
    def counters() -> tuple[int, float]:
        return sum(network.traffic().values()), sum(it.cpu_seconds() for it in group.members)

    sent, cpu = counters()
    keys = await group.write(group.members, RATE, seconds)
    await asyncio.sleep(0.5)  # the last updates are still being repeated, or stored
    sent_now, cpu_now = counters()
    totals.deliveries += len(keys) * len(group.members)
    totals.bytes += sent_now - sent
    totals.cpu_seconds += cpu_now - cpu


async def times_ms(group: Group, seconds: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        watches = {member: stack.enter_context(Watch(member)) for member in group.members}
        clocks = time.time() - time.monotonic()
        keys = await group.write(group.members, RATE, seconds)
        await asyncio.sleep(0.3)  # asking for the status would delay the last updates
        await group.have_all_keys()
        if abs(time.time() - time.monotonic() - clocks) > 0.002:
            raise SystemExit("FAILED: the wall clock was stepped meanwhile: run it again")
        at_ms = {member: watch.arrivals(set(keys)) for member, watch in watches.items()}
    return [max(it[key] for it in at_ms.values()) - at_ms[by][key] for key, by in keys.items()]


class Watch(contextlib.AbstractContextManager["Watch"]):
    """A stream of keys that waits in the socket's buffer, so the observer needs no core."""

    def __init__(self, member: Member) -> None:
        with socket.create_connection((member.host, network.CONTROL_PORT), PATIENCE) as connection:
            request = f"GET /v1/tidings/watch?types=key HTTP/1.0\r\nHost: {member.control}\r\n\r\n"
            connection.sendall(request.encode())
            self.stream = connection.makefile("rb")  # keeps the connection open
        self.name = member.name
        self.events = (json.loads(line[5:]) for line in self.stream if line.startswith(b"data:"))
        next(self.events)  # the snapshot, after which no key is missed

    def __exit__(self, *error: object) -> None:
        self.stream.close()

    def arrivals(self, keys: set[str]) -> dict[str, int]:
        """When the agent applied each of these keys, by its own clock."""
        at_ms: dict[str, int] = {}
        for event in self.events:
            if event["type"] == "key" and event["key"] in keys:
                at_ms.setdefault(event["key"], event["at_ms"])
                if len(at_ms) == len(keys):
                    return at_ms
        raise SystemExit(f"FAILED: the watch of {self.name} ended after {len(at_ms)} keys")
