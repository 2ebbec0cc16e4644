"""The part `join`: many agents join one seed at once, beside Serf."""

import asyncio
import base64
import os
import statistics
import subprocess
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

import network
from agents import Agent
from cells import Faults, named, spread
from certified import Authority, Host, alarms, expect_mode, running
from cluster import Cluster
from isolation import Place, isolated
from serf import Serf

LIMIT_SECONDS = 8
TAIL_SECONDS = 1


@dataclass
class Join:
    seconds: float
    cpu_seconds: float
    false_failures: int
    alarms: Counter[str] = field(default_factory=Counter)


class EncryptedSerf(Serf):
    key = base64.b64encode(os.urandom(16)).decode()

    def arguments(self) -> list[str]:
        return [*super().arguments(), f"-encrypt={self.key}"]


async def join_at_once(cluster: Cluster) -> Join:
    def cpu_seconds() -> float:
        return sum(agent.cpu_seconds() for agent in cluster.agents)

    await cluster.start(cluster.agents)
    await asyncio.sleep(1)
    before = cpu_seconds()
    seconds = await cluster.time_until_complete(cluster.join(cluster.agents), LIMIT_SECONDS)
    await asyncio.sleep(TAIL_SECONDS)
    return Join(seconds, cpu_seconds() - before, cluster.false_failures())


async def measure_serf(place: Place, size: int) -> Join:
    agents: list[Agent] = [
        EncryptedSerf(place.binary, n, network.SIDES[n % 2]) for n in range(size)
    ]
    async with running(agents) as cluster:
        return await join_at_once(cluster)


async def measure_tidings(place: Place, size: int, mode: str) -> Join:
    authority = Authority(place)
    hosts = [Host(authority, number, mode, disk=False, service=False) for number in range(size)]
    async with running(hosts) as cluster:
        join = await join_at_once(cluster)
        if join.seconds < LIMIT_SECONDS:
            await expect_mode(hosts, mode)
        join.alarms = alarms(hosts)
        return join


def finished(joins: Sequence[Join]) -> list[Join]:
    return [it for it in joins if it.seconds < LIMIT_SECONDS]


def median_seconds(joins: Sequence[Join]) -> float:
    return statistics.median([it.seconds for it in finished(joins)] or [LIMIT_SECONDS])


def row(name: str, joins: Sequence[Join]) -> str:
    done = finished(joins)
    return (
        f"| {name} | {spread([it.seconds for it in done], 2)} "
        f"| {spread([it.cpu_seconds for it in done], 2)} | {len(joins) - len(done)} "
        f"| {sum(it.false_failures for it in joins)} |"
    )


def section(quick: bool, faults: Faults) -> str:
    size, runs = (5, 1) if quick else (100, 5)
    serf, off, require = [], [], []
    for run in range(1, runs + 1):
        serf.append(isolated(f"join-serf-{run}", measure_serf, size, program="SERF_BIN"))
        off.append(isolated(f"join-off-{run}", measure_tidings, size, "off"))
        require.append(isolated(f"join-require-{run}", measure_tidings, size, "require"))
    to_serf, to_off = (median_seconds(require) / median_seconds(it) for it in (serf, off))
    faults.found |= finished(require) != require
    version = subprocess.check_output([os.environ["SERF_BIN"], "version"], text=True)
    logged = [named(sum((it.alarms for it in joins), Counter[str]())) for joins in (off, require)]
    return f"""\
| {size} agents, {runs} runs each | until all list all, s | CPU time of all agents, s \
| runs over {LIMIT_SECONDS} s | reports of a failure |
|---|--:|--:|--:|--:|
{row(f"Serf {version.splitlines()[0].split()[-1]}, encrypted", serf)}
{row("Tidings, `off`", off)}
{row("Tidings, `require`", require)}

`require` takes {to_off:.2f} times as long as `off`, and {to_serf:.2f} times as long as Serf.

The systems take turns, each time with new agents that have no service and no data directory. As in
experiment e1 of the comparison with Serf, the agents start alone, and then all are
ordered to join the first one. CPU time and failures count from that order until {TAIL_SECONDS} s
after the last agent lists all. A run over {LIMIT_SECONDS} s is left out of the times. All agents
share the cores of one machine, so with one agent on each host, their signature checks would run in
parallel.

Alarms, with the number of agents that logged them: {logged[0]} with `off`, and {logged[1]} with
`require`.
"""
