"""The trials. Each gets a way to make agents, and returns the figure that it has measured."""

import asyncio
import itertools
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from time import monotonic

import network
from agents import Agent
from cluster import Cluster, until

LIMIT_SECONDS = 180
NOTICE_SECONDS_MAX = 300
LINK_CUT_SECONDS = 180
NewAgent = Callable[[network.Side], Agent]
FIRST, SECOND = network.SIDES


@dataclass(frozen=True)
class Trial:
    title: str
    sides: list[network.Side]  # of the agents with which it begins
    run: Callable[[Cluster, NewAgent], Awaitable[float]]
    forgets_soon: bool = False
    unit: str = "s"


async def let_join(cluster: Cluster, agent: Agent) -> None:
    await cluster.start([agent])
    await cluster.join([agent])


async def seconds_until(condition: Callable[[], bool]) -> float:
    began = monotonic()
    await until(condition, LIMIT_SECONDS)
    return monotonic() - began


async def forget(cluster: Cluster, new_agent: NewAgent) -> float:
    jobs = [new_agent(FIRST) for _ in range(5)]
    for job in jobs:
        await let_join(cluster, job)
    await asyncio.sleep(5)

    for job in jobs[:-1]:
        await cluster.kill([job])
        await asyncio.sleep(2)
    last = jobs[-1]
    return await cluster.time_until_reported(
        cluster.kill([last]), "reap", [last.name], LIMIT_SECONDS
    )


async def kill_and_wait(cluster: Cluster, victim: Agent) -> float:
    began = monotonic()
    await cluster.kill([victim])
    return await cluster.time_until_dropped(victim, began, LIMIT_SECONDS)


async def block_datagrams(cluster: Cluster, _: NewAgent) -> float:
    network.run("nft add rule inet bench faults meta l4proto udp drop")
    await asyncio.sleep(20)
    return await kill_and_wait(cluster, cluster.agents[-1])


async def crash_again_and_again(cluster: Cluster, _: NewAgent) -> float:
    victim = cluster.agents[-1]
    times = []
    for _round in range(6):
        times.append(await kill_and_wait(cluster, victim))
        await asyncio.sleep(2)
        await cluster.start([victim])
        await cluster.complete()
        await asyncio.sleep(5)
    return max(times)


async def traffic_during(action: Awaitable[None]) -> tuple[int, float]:
    """The bytes of all agents, and the seconds."""
    before = sum(network.traffic().values())
    began = monotonic()
    await action
    return sum(network.traffic().values()) - before, monotonic() - began


async def weigh_crashes(cluster: Cluster, _: NewAgent) -> float:
    """The bytes beyond those of the idle cluster, for each crash and each member."""
    victims = cluster.agents[-8:]

    async def crash_and_return() -> None:
        for victim in victims:
            await kill_and_wait(cluster, victim)
            await asyncio.sleep(3)
            await let_join(cluster, victim)
            await asyncio.sleep(15)

    await asyncio.sleep(120)  # for so long, a new agent's acks are longer
    idle_bytes, idle_seconds = await traffic_during(asyncio.sleep(120))
    busy_bytes, busy_seconds = await traffic_during(crash_and_return())
    if behind := cluster.behind():
        print(f"{len(behind)} agents of {type(behind[0]).__name__} have missed a return")

    added = busy_bytes - idle_bytes / idle_seconds * busy_seconds
    return added / len(victims) / len(cluster.agents)


async def cut_off_two(cluster: Cluster, _: NewAgent) -> float:
    small = [agent for agent in cluster.agents if agent.side == SECOND]
    network.partition()
    return await seconds_until(lambda: all(len(cluster.views[it]) == 2 for it in small))


async def heal_among_the_dead(cluster: Cluster, new_agent: NewAgent) -> float:
    for _ in range(120):
        job = new_agent(FIRST)
        await let_join(cluster, job)
        await asyncio.sleep(0.5)
        await cluster.kill([job])
    await cluster.kill(cluster.agents[:1])
    await asyncio.sleep(20)

    def are_apart() -> bool:
        pairs = itertools.permutations(cluster.running, 2)
        return not any(a.side != b.side and b.name in cluster.views[a] for a, b in pairs)

    # Until a system has noticed the cut, there is nothing to heal.
    network.partition()
    if not await until(are_apart, NOTICE_SECONDS_MAX):
        return math.nan
    await asyncio.sleep(30)

    network.heal()
    names = {agent.name for agent in cluster.running}
    return await seconds_until(lambda: all(names <= cluster.views[it] for it in cluster.running))


async def cut_one_link(cluster: Cluster, _: NewAgent) -> float:
    """The percentage of lookups that lack a member. Serf has only its list of live members."""
    await cluster.offer_service(cluster.agents)
    lookups = cluster.found or cluster.views
    network.partition()

    are_incomplete: list[bool] = []
    for _sample in range(LINK_CUT_SECONDS * 10):
        await asyncio.sleep(0.1)
        are_incomplete += (len(names) < len(cluster.agents) for names in lookups.values())

    system = type(cluster.agents[0]).__name__
    print(f"{system} has reported a healthy member as failed {cluster.false_failures()} times")
    return 100 * sum(are_incomplete) / len(are_incomplete)


TRIALS = {
    "forget": Trial(
        "five die beside four, with a retention of 10 s: all have forgotten the last",
        [FIRST] * 4,
        forget,
        forgets_soon=True,
    ),
    "tcp": Trial("ten agents without UDP: all know of a kill", [FIRST] * 10, block_datagrams),
    "loop": Trial(
        "one of twelve is killed six times: all know of it, at worst",
        [FIRST] * 12,
        crash_again_and_again,
    ),
    "bytes": Trial(
        "one of 50 is killed and returns: what that costs each member",
        [FIRST] * 50,
        weigh_crashes,
        unit="B",
    ),
    "side": Trial(
        "two of twelve are cut off: they have given up the others",
        [FIRST] * 10 + [SECOND] * 2,
        cut_off_two,
    ),
    "link": Trial(
        "one link between three regions of five is cut: lookups that lack a healthy member",
        [FIRST, SECOND, network.BYSTANDERS] * 5,
        cut_one_link,
        unit="%",
    ),
    "heal": Trial(
        "120 have died, and so has the seed: two pairs meet after a cut",
        [FIRST] * 3 + [SECOND] * 2,
        heal_among_the_dead,
    ),
}
