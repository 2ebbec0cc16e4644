"""The part `idle`: what signatures cost while nothing happens."""

import asyncio
import statistics
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from time import monotonic

import network
from cells import Faults, named, spread
from certified import Authority, Host, alarms, expect_mode, expect_services, failures, running
from isolation import Place, isolated

from tests.harness import usage

STARTING_SECONDS = 8


@dataclass
class Plan:
    size: int
    first_seconds: int
    settle_seconds: int  # from the joins until the first window
    window_seconds: int
    windows: int


# For two minutes, every ack carries network coordinates.
FULL, QUICK = Plan(50, 60, 130, 15, 4), Plan(5, 3, 6, 3, 2)


@dataclass
class Window:
    """The costs for each agent and second."""

    cpu_ms: float
    bytes: float


@dataclass
class Costs:
    first: Window
    settled: list[Window] = field(default_factory=list)
    rss_mib: list[float] = field(default_factory=list)
    false_failures: int = 0
    alarms: Counter[str] = field(default_factory=Counter)


async def window(hosts: list[Host], seconds: float) -> Window:
    def totals() -> tuple[float, float, float]:
        cpu_ms = 1000 * sum(host.cpu_seconds() for host in hosts)
        return monotonic(), cpu_ms, sum(network.traffic().values())

    before = totals()
    await asyncio.sleep(seconds)
    passed, cpu_ms, sent = (now - then for now, then in zip(totals(), before, strict=True))
    return Window(cpu_ms / passed / len(hosts), sent / passed / len(hosts))


def rss_mib(host: Host) -> float:
    return usage.memory_bytes(host.process.pid, "Rss") / 2**20


async def measure(place: Place, mode: str, plan: Plan, joining_at: float) -> Costs:
    """Both clusters get the same `joining_at`, so that their windows coincide."""
    authority = Authority(place)
    hosts = [Host(authority, number, mode, disk=False, service=True) for number in range(plan.size)]
    async with running(hosts) as cluster:
        await cluster.start(hosts)
        await asyncio.sleep(joining_at - monotonic())
        await cluster.complete()
        await expect_services(hosts)
        costs = Costs(await window(hosts, plan.first_seconds))
        await asyncio.sleep(joining_at + plan.settle_seconds - monotonic())
        costs.settled = [await window(hosts, plan.window_seconds) for _ in range(plan.windows)]
        costs.rss_mib = [rss_mib(host) for host in hosts]
        await asyncio.sleep(1)  # the other cluster ends its last window undisturbed
        await expect_mode(hosts, mode)
        costs.false_failures, costs.alarms = failures(hosts), alarms(hosts)
    return costs


def compared(pair: list[list[float]], decimals: int) -> str:
    """The cells for `off`, `require` and the ratio of their means."""
    ratio = statistics.mean(pair[1]) / statistics.mean(pair[0])
    cells = [spread(it, decimals) if it[1:] else f"{it[0]:,.{decimals}f}" for it in pair]
    return f"{' | '.join(cells)} | {ratio:.2f}"


def section(quick: bool, faults: Faults) -> str:
    plan, joining_at = QUICK if quick else FULL, monotonic() + STARTING_SECONDS

    def run(mode: str) -> Costs:
        return isolated(f"idle-{mode}", measure, mode, plan, joining_at)

    with ThreadPoolExecutor() as threads:
        both = off, require = list(threads.map(run, ["off", "require"]))
    cpu = compared([[it.cpu_ms for it in costs.settled] for costs in both], 3)
    sent = compared([[it.bytes for it in costs.settled] for costs in both], 0)
    added_mib = statistics.median(require.rss_mib) - statistics.median(off.rss_mib)
    first = f"first {plan.first_seconds} s"
    return f"""\
| for each of {plan.size} agents | `off` | `require` | ratio of means |
|---|--:|--:|--:|
| settled: CPU time, ms/s | {cpu} |
| settled: bytes/s | {sent} |
| {first}: CPU time, ms/s | {compared([[it.first.cpu_ms] for it in both], 3)} |
| {first}: bytes/s | {compared([[it.first.bytes] for it in both], 0)} |
| median RSS beyond that of `off`, MiB | | {added_mib:.2f} | |
| reports that a member has failed, in all | {faults.cell(off.false_failures)} \
| {faults.cell(require.false_failures)} | |

Both clusters run at the same time. Each agent has one service, one open watch and no data
directory. The {first} begin when all agents list all services; in them, most pairs of agents meet
and agree on their key. The {plan.windows} settled windows of {plan.window_seconds} s begin
{plan.settle_seconds} s after the joins. nftables counts the bytes of UDP and TCP with their IP
headers, without HTTP. The comparison with Serf has the whole memory of an idle agent.

Alarms, with the number of agents that logged them: {named(off.alarms)} with `off`, and
{named(require.alarms)} with `require`.
"""
