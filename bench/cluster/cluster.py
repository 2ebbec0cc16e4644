"""A cluster of agents, and what each of them has reported."""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable
from time import monotonic

from agents import Agent, Refused, Tidings


class Cluster:
    def __init__(self, agents: list[Agent], tasks: asyncio.TaskGroup) -> None:
        self.agents, self.tasks = agents, tasks
        self.running: set[Agent] = set()
        self.views: dict[Agent, set[str]] = {}  # the members that each agent lists as alive
        self.found: dict[Agent, set[str]] = {}  # the nodes that its lookups return
        self.failures: Counter[str] = Counter()  # how often each member was reported as failed
        self.awaited: set[tuple[Agent, str, str]] = set()  # who has yet to report what about whom
        self.last_awaited = self.last_join = self.last_drop = 0.0
        self.notes: list[str] = []

    async def start(self, agents: Iterable[Agent]) -> None:
        """Each agent starts alone."""
        for agent in agents:
            await agent.start()
            self.running.add(agent)
            self.views[agent] = set()
            self.tasks.create_task(self.follow_changes(agent))

    async def form(self, settle: float = 5) -> None:
        """Starts and joins all agents, without measuring that."""
        await self.start(self.agents)
        await self.complete()
        await asyncio.sleep(settle)
        self.failures.clear()

    async def complete(self) -> None:
        """Agents that miss a member join again, which saves the wait for a periodic repair."""
        seed = self.agents[0]
        for _ in range(25):
            behind = self.behind()
            await self.join(self.agents[1:] if behind == [seed] else behind)
            if await until(lambda: not self.behind(), 8):
                return
        raise RuntimeError(f"{len(self.behind())} agents do not list all members")

    async def join(self, agents: Iterable[Agent]) -> None:
        """All join the first agent at once. Serf refuses some of many simultaneous joins."""

        async def insist(agent: Agent) -> None:
            for _ in range(100):
                with contextlib.suppress(Refused):
                    return await agent.join(self.agents[0])
                await asyncio.sleep(0.2)
            await agent.join(self.agents[0])

        await asyncio.gather(*(insist(it) for it in agents if it is not self.agents[0]))

    async def kill(self, agents: Collection[Agent]) -> None:
        self.running.difference_update(agents)
        for agent in agents:
            with contextlib.suppress(ProcessLookupError):  # it has left and ended
                agent.process.kill()
        for agent in agents:
            await agent.process.wait()

    async def attach_applications(self) -> None:
        for agent in self.agents:
            self.tasks.create_task(self.follow_deliveries(agent))
        await asyncio.sleep(2)

    async def offer_service(self, agents: Iterable[Agent]) -> None:
        """Returns when all lookups list every agent. Serf has no services."""
        for agent in agents:
            if isinstance(agent, Tidings):
                await agent.offer_service()
                self.found[agent] = set()
                self.tasks.create_task(self.follow_lookups(agent))
        names = {agent.name for agent in self.agents}
        if not await until(lambda: all(it == names for it in self.found.values()), 30):
            raise RuntimeError("some lookups lack an instance")

    def behind(self) -> list[Agent]:
        return [agent for agent in self.agents if len(self.views[agent]) < len(self.agents)]

    def false_failures(self, faulty: Iterable[Agent] = ()) -> int:
        return self.failures.total() - sum(self.failures[agent.name] for agent in faulty)

    async def time_until_complete(self, action: Awaitable[None], limit: float) -> float:
        """Seconds from the start of an action until every agent lists all."""
        began = monotonic()
        acting = asyncio.ensure_future(action)
        if await until(lambda: not self.behind(), limit):
            await acting
            return max(0, self.last_join - began)
        if not acting.cancel():
            acting.result()
        self.notes.append(f"{len(self.behind())} agents still missed members after {limit} s")
        return limit

    async def time_until_reported(
        self, action: Awaitable[None], kind: str, names: Collection[str], limit: float
    ) -> float:
        """Seconds from the start of an action until all other agents have reported all names."""
        others = [agent for agent in self.running if agent.name not in names]
        self.awaited = {(agent, kind, name) for agent in others for name in names}
        began = monotonic()
        await action
        if await until(lambda: not self.awaited, began + limit - monotonic()):
            return self.last_awaited - began
        self.notes.append(f"{len(self.awaited)} reports ({kind}) were missing after {limit} s")
        return limit

    async def time_until_dropped(self, victim: Agent, began: float, limit: float) -> float:
        """Seconds from `began` until no agent lists the victim, which may be so already."""

        def is_dropped() -> bool:
            return not any(victim.name in self.views[agent] for agent in self.running)

        if await until(is_dropped, began + limit - monotonic()):
            return self.last_drop - began
        self.notes.append(f"{victim.name} was still listed after {limit} s")
        return limit

    def note_report(self, agent: Agent, kind: str, name: str) -> None:
        if (agent, kind, name) in self.awaited:
            self.awaited.remove((agent, kind, name))
            self.last_awaited = monotonic()

    async def follow_changes(self, agent: Agent) -> None:
        view = self.views[agent]
        with contextlib.suppress(ConnectionResetError):
            async for kind, name in agent.changes():
                if kind == "join" and name not in view:
                    view.add(name)
                    self.last_join = monotonic()
                elif kind in ("failed", "leave", "reap"):
                    view.discard(name)
                    self.last_drop = monotonic()
                    self.failures[name] += kind == "failed"
                    self.note_report(agent, kind, name)
        self.expect_ended(agent)

    async def follow_deliveries(self, agent: Agent) -> None:
        with contextlib.suppress(ConnectionResetError):
            async for kind, name in agent.deliveries():
                self.note_report(agent, kind, name)
        self.expect_ended(agent)

    async def follow_lookups(self, agent: Tidings) -> None:
        with contextlib.suppress(ConnectionError, Refused):
            async for names in agent.lookups():
                for name in self.found[agent] - names:
                    self.note_report(agent, "left out", name)
                self.found[agent] = names
        self.expect_ended(agent)

    def expect_ended(self, agent: Agent) -> None:
        if agent in self.running:
            raise RuntimeError(f"{agent.name} has stopped reporting")


async def until(condition: Callable[[], bool], limit: float) -> bool:
    """Reports have their own timestamps, so the interval here does not affect any result."""
    deadline = monotonic() + limit
    while not condition() and monotonic() < deadline:
        await asyncio.sleep(0.05)
    return condition()
