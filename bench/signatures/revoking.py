"""The part `revoke`: how fast a revoked member is out, and whether it stays out."""

import asyncio
import contextlib
import random
import shutil
from collections import Counter
from dataclasses import dataclass, field

from agents import Refused
from cells import Faults, named, spread
from certified import Authority, Host, alarms, expect, expect_mode, failures, running
from cluster import Cluster
from isolation import Place, isolated

LIMIT_SECONDS = 10
TRYING_SECONDS = 10


@dataclass
class Revocations:
    seconds: list[float] = field(default_factory=list)
    false_failures: int = 0
    joins: int = 0  # attempts by revoked agents
    listed: int = 0  # reports that a revoked agent is alive
    written: int = 0  # keys that revoked agents have accepted
    reached: int = 0  # members that have one of these keys
    alarms: Counter[str] = field(default_factory=Counter)


def new_host(authority: Authority, number: int) -> Host:
    return Host(authority, number, "require", disk=True, service=True)


async def revoke_one(cluster: Cluster, members: list[Host], victim: Host) -> float:
    """The victim keeps running, but is no longer one of the members."""
    members.remove(victim)
    cluster.agents.remove(victim)
    cluster.running.remove(victim)
    first = random.choice(members)
    victim.authority.run("authority", "revoke", victim.name)
    first.put("authorities.txt", victim.authority.read("authorities.txt"))
    return await cluster.time_until_reported(first.reload(), "leave", [victim.name], LIMIT_SECONDS)


async def intrude(revoked: Host, members: list[Host], found: Revocations) -> None:
    """Writes and joins twice a second. Either may be refused, so the caller checks the effect."""
    for attempt in range(2 * TRYING_SECONDS):
        with contextlib.suppress(Refused):
            await revoked.call(f"PUT /v1/kv/revoked/{revoked.name}/{attempt}", "x")
            found.written += 1
        found.joins += 1
        with contextlib.suppress(Refused):
            await revoked.join(random.choice(members))
        await asyncio.sleep(0.5)


async def restart_all(members: list[Host], revoked: list[Host], found: Revocations) -> None:
    async def has_control(host: Host) -> bool:
        return bool(await host.keys("control"))

    for host in revoked[::2]:
        shutil.rmtree(host.folder / "data")
    async with running([*members, *revoked]) as cluster:
        cluster.agents = list(members)
        for host in revoked:
            await host.start()
        async with asyncio.TaskGroup() as tasks:
            for host in revoked:
                tasks.create_task(intrude(host, members, found))
            await cluster.start(members)
        await expect_mode(members, "require")
        # If the members spread no keys at all, the absence of the others would prove nothing.
        await expect(members, Host.is_ready, "become ready")
        await members[-1].call("PUT /v1/kv/control", "x")
        await expect(members, has_control, "have the key of a member")
        found.reached = sum([bool(await host.keys("revoked/")) for host in members])
    alive = {("join", host.name) for host in revoked}
    found.listed = sum(report in alive for host in members for report in host.reports)


async def measure(place: Place, size: int, trials: int) -> Revocations:
    authority, found = Authority(place), Revocations()
    old_file = authority.read("authorities.txt")
    hosts = [new_host(authority, number) for number in range(size + trials)]
    members, revoked = hosts[:size], random.sample(hosts[1:size], trials)
    async with running(hosts) as cluster:
        cluster.agents = list(members)
        await cluster.form(settle=2)
        for victim, successor in zip(revoked, hosts[size:], strict=True):
            await expect_mode(members, "require")
            await asyncio.sleep(random.uniform(0.5, 1.5))  # any phase of the probes
            found.seconds.append(await revoke_one(cluster, members, victim))
            members.append(successor)
            cluster.agents.append(successor)
            await cluster.start([successor])
            await cluster.complete()
        await asyncio.sleep(1)
        found.false_failures = failures(members)
    for host in hosts:
        host.put("authorities.txt", old_file)
        host.reports.clear()
    await restart_all(members, revoked, found)
    found.alarms = alarms(members)
    return found


def section(quick: bool, faults: Faults) -> str:
    size, trials = (5, 2) if quick else (50, 7)
    found = isolated("revoke", measure, size, trials)
    faults.found |= not found.written  # then the last row would prove nothing
    return f"""\
| {size} agents in `require` | measured |
|---|--:|
| from the reload until all {size - 1} others list the member as left, ms \
| {spread([1000 * it for it in found.seconds], 0)} |
| reports that a member has failed, before the restart | {faults.cell(found.false_failures)} |
| after the restart: reports that a revoked agent is alive, in {found.joins} attempts to join \
| {faults.cell(found.listed)} |
| after the restart: members with any of the {found.written} keys that revoked agents accepted \
| {faults.cell(found.reached)} |

Each agent has a data directory and one service. A random member is revoked and keeps running, and
one other agent gets the new file of authorities. The clock runs from before the request to reload
that agent until the last report on `/v1/tidings/watch`. Then a new agent takes the free place. This
is done {trials} times.

Then all agents are killed at once, and start with the file of authorities from before the first
revocation. The revoked ones start first, every second one with an empty data directory. Each writes
a key and joins a random member, {2 * TRYING_SECONDS} times with pauses of 0.5 s. The members must
find each other by themselves, and a key of one of them must reach all.

Alarms, with the number of members that logged them: {named(found.alarms)}.
"""
