"""The part `migrate`: a cluster goes from `off` to `require` while clients use it."""

import asyncio
import base64
import itertools
import random
import re
import sys
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from time import monotonic

from cells import Faults, named, spread
from certified import (
    INSTANCES,
    PATIENCE,
    Authority,
    Host,
    alarms,
    expect,
    expect_mode,
    expect_services,
    failures,
    holds,
    running,
)
from cluster import Cluster, until
from isolation import Place, isolated

RATE = 100
WRITE_LIMIT_SECONDS = 5
PAUSE_SECONDS = 0.5
AFTERMATH_SECONDS = 10


@dataclass
class Migration:
    seconds: float = 0
    acknowledged: dict[str, float] = field(default_factory=dict)  # each key, and its latency
    failed: int = 0
    lost: int = 0
    false_failures: int = 0
    gaps: list[float] = field(default_factory=list)
    absences: list[float] = field(default_factory=list)
    alarms: Counter[str] = field(default_factory=Counter)


class Clients:
    """Writers and readers behind a load balancer, which knows the agents that are ready."""

    def __init__(self, tasks: asyncio.TaskGroup, found: Migration) -> None:
        self.tasks, self.found = tasks, found
        self.readers: dict[Host, asyncio.Task[None]] = {}  # one for each agent in use
        self.writes: defaultdict[Host, set[asyncio.Task[None]]] = defaultdict(set)
        self.expected: set[str] = set()  # the agents whose service all must list
        self.listed: dict[Host, set[str]] = {}
        self.missing: dict[tuple[Host, str], float] = {}  # who lacks whose service, and since when

    async def admit(self, host: Host) -> None:
        """Returns when all agents in use list the service of this one."""
        self.readers[host] = self.tasks.create_task(self.read(host))

        def is_listed() -> bool:
            return all(host.name in self.listed.get(it, ()) for it in self.readers)

        if not await until(is_listed, PATIENCE):
            raise RuntimeError(f"after {PATIENCE} s, not all list the service of {host.name}")
        self.expected.add(host.name)

    async def drain(self, host: Host) -> None:
        self.readers.pop(host).cancel()
        self.expected.remove(host.name)
        for reader, name in list(self.missing):
            if reader is host or name == host.name:
                self.end_gap(reader, name)
        del self.listed[host]
        await asyncio.gather(*self.writes[host])

    async def read(self, host: Host) -> None:
        index = 0
        while True:
            headers, instances = await host.answer(f"{INSTANCES}&index={index}")
            index = int(re.findall(rb"(?i)x-consul-index: (\d+)", headers)[0])
            self.listed[host] = {it["Node"]["Node"] for it in instances}
            for name in self.expected:
                if name not in self.listed[host]:
                    self.missing.setdefault((host, name), monotonic())
                elif (host, name) in self.missing:
                    self.end_gap(host, name)

    def end_gap(self, reader: Host, name: str) -> None:
        seconds = monotonic() - self.missing.pop((reader, name))
        print(f"{reader.name} lacked the service of {name} for {seconds:.3f} s", file=sys.stderr)
        self.found.gaps.append(seconds)

    async def write_steadily(self) -> None:
        """Keeps the rate also if answers are late."""
        began = monotonic()
        for number in itertools.count(1):
            host = random.choice(list(self.readers))
            write = self.tasks.create_task(self.write(host, f"w/{number}"))
            self.writes[host].add(write)
            write.add_done_callback(self.writes[host].remove)
            await asyncio.sleep(began + number / RATE - monotonic())

    async def write(self, host: Host, key: str) -> None:
        began = monotonic()
        try:
            async with asyncio.timeout(WRITE_LIMIT_SECONDS):
                answer = [line async for line in host.lines(f"PUT /v1/kv/{key}", key)]
            if b"".join(answer[-1:]).strip() != b"true":
                raise OSError(f"the answer is {answer}")
            self.found.acknowledged[key] = monotonic() - began
        except OSError as error:
            print(f"{host.name}: the write of {key} has failed: {error!r}", file=sys.stderr)
            self.found.failed += 1


async def restart_in_warn(cluster: Cluster, clients: Clients, host: Host) -> None:
    host.set_mode("warn")
    await clients.drain(host)
    began = monotonic()
    cluster.running.remove(host)
    host.process.terminate()
    if status := await host.process.wait():
        raise RuntimeError(f"{host.name} has ended with status {status}")
    await cluster.start([host])
    await expect([host], Host.is_ready, "become ready")
    await clients.admit(host)
    clients.found.absences.append(monotonic() - began)


async def migrate(cluster: Cluster, clients: Clients, hosts: list[Host]) -> None:
    for host in hosts:
        await asyncio.sleep(PAUSE_SECONDS)
        await restart_in_warn(cluster, clients, host)
    await expect_mode(hosts, "warn")
    for host in hosts:
        await asyncio.sleep(PAUSE_SECONDS)
        host.set_mode("require")
        await host.reload()
    await expect_mode(hosts, "require")


async def count_lost(hosts: list[Host], keys: list[str]) -> int:
    expected = {(key, base64.b64encode(key.encode()).decode()) for key in keys}
    lacking: dict[Host, set[tuple[str, str]]] = {}

    async def has_all(host: Host) -> bool:
        lacking[host] = expected - (await host.keys("w/")).items()
        return not lacking[host]

    await holds(hosts, has_all)
    return len(set().union(*lacking.values()))


async def measure(place: Place, size: int) -> Migration:
    authority, found = Authority(place), Migration()
    hosts = [Host(authority, number, "off", disk=True, service=True) for number in range(size)]
    for host in hosts[1:]:
        host.configure(join=[it.gossip for it in hosts[:3]])
    async with running(hosts) as cluster, asyncio.TaskGroup() as tasks:
        await cluster.start(hosts)
        hosts[0].configure(join=[it.gossip for it in hosts[:3]])
        await expect(hosts, Host.is_ready, "become ready")
        await expect_services(hosts)
        clients = Clients(tasks, found)
        await asyncio.gather(*map(clients.admit, hosts))
        writing, began = tasks.create_task(clients.write_steadily()), monotonic()
        await migrate(cluster, clients, hosts)
        found.seconds = monotonic() - began
        await asyncio.sleep(AFTERMATH_SECONDS)
        writing.cancel()
        for host in hosts:
            await clients.drain(host)
        found.lost = await count_lost(hosts, list(found.acknowledged))
        found.false_failures, found.alarms = failures(hosts), alarms(hosts)
    return found


def section(quick: bool, faults: Faults) -> str:
    size = 4 if quick else 20
    found = isolated("migrate", measure, size)
    writes = len(found.acknowledged) + found.failed
    latencies = [1000 * it for it in found.acknowledged.values()]
    longest = f"; the longest lasted {1000 * max(found.gaps):,.0f} ms" if found.gaps else ""
    return f"""\
| {size} agents, from `off` to `require` in {found.seconds:.0f} s | measured |
|---|--:|
| failed writes, of {writes:,} | {faults.cell(found.failed)} |
| acknowledged writes that some agent lacks at the end | {faults.cell(found.lost)} |
| reports that a member has failed | {faults.cell(found.false_failures)} |
| gaps in which an agent did not list the service of a running one{longest} \
| {faults.cell(len(found.gaps))} |
| time for a write, ms | {spread(latencies, 1)} |
| from SIGTERM until all list the service of the restarted agent again, s \
| {spread(found.absences, 2)} |

Each agent has a data directory and one service. One by one, they get SIGTERM and start again in
`warn`. Then each is reloaded with `require`, without `--force`. The steps are {PAUSE_SECONDS} s
apart.

Until {AFTERMATH_SECONDS} s after the last step, clients write {RATE} new keys a second to random
agents. As behind a load balancer, an agent finishes its requests before it is stopped, and gets new
ones once `/readyz` answers 200. A write is never repeated, and has failed after
{WRITE_LIMIT_SECONDS} s. Each agent in use also has a blocking query for the passing instances of
the service. An answer has a gap if it lacks an instance that all have listed since that instance's
agent started.

Alarms, with the number of agents that logged them: {named(found.alarms)}.
"""
