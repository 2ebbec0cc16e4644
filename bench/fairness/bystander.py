"""A second client, which holds a lock, reports a TTL check and sends small lookups."""

import itertools
import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from contenders import Client, Refused, Server, command

from tests.harness import wait

PERIOD = 0.02
CHECK_TTL = "2s"
Errand = Callable[[Client], object]


class Experience(NamedTuple):
    """Of its requests, the kind with the longest waits counts."""

    p99: float
    longest: float
    losses: list[str]

    def cell(self) -> str:
        lost = f"; lost {', '.join(self.losses)}" if self.losses else ""
        return f"{self.p99 * 1e3:,.0f} ({self.longest * 1e3:,.0f}){lost}"


class Bystander:
    def __init__(self, server: Server) -> None:
        self.server = server
        self.errands: dict[str, Errand] = {}
        if "http" in server.ports:
            self.take_lock_and_check()
        if "redis" in server.ports:
            renewal = command("SET", "lock", "mine", "PX", 10_000) + command("GET", "lock")
            self.errands["a Redis command"] = lambda client: client.pipeline(renewal)

    def take_lock_and_check(self) -> None:
        setup = Client(self.server)
        check = {"TTL": CHECK_TTL, "Status": "passing"}
        setup.put("/v1/agent/service/register", {"Name": "db", "Port": 1, "Check": check})
        counter = itertools.count(2)

        def report(client: Client) -> None:
            client.put("/v1/agent/check/pass/service:db")

        def is_passing(client: Client) -> bool:
            """No cache has the answer to this filter."""
            path = f"/v1/health/service/db?passing&filter=Service.Port!={next(counter)}"
            return bool(json.loads(client.get(path)))

        def is_ready() -> bool:
            report(setup)
            return is_passing(setup)

        wait("the check passes", is_ready)
        session = setup.put("/v1/session/create", {"TTL": "10s"})["ID"]
        setup.put(f"/v1/kv/locks/{session}?acquire={session}")
        self.errands = {
            "the session": lambda client: client.put(f"/v1/session/renew/{session}"),
            "the lock": lambda client: b'"Session"' in client.get(f"/v1/kv/locks/{session}"),
            "a report": report,
            "the check": is_passing,
            "the name": lambda client: client.resolve("db.service.consul"),
        }

    def stand_by(self, goes_on: Callable[[], bool]) -> Experience:
        with ThreadPoolExecutor(len(self.errands)) as pool:
            each = list(pool.map(lambda name: self.repeat(name, goes_on), self.errands))
        losses = [loss for one in each for loss in one.losses]
        return Experience(max(one.p99 for one in each), max(one.longest for one in each), losses)

    def repeat(self, name: str, goes_on: Callable[[], bool]) -> Experience:
        """A late answer also counts for the requests that were due meanwhile."""
        client = Client(self.server)
        waits: list[float] = []
        has_failed = False
        due = time.monotonic()
        while goes_on() or not waits:
            time.sleep(max(0, due - time.monotonic()))
            try:
                has_failed |= self.errands[name](client) is False
            except (OSError, Refused):
                has_failed = True
                client = Client(self.server)

            answered = time.monotonic()
            while due <= answered:
                waits.append(answered - due)
                due += PERIOD

        waits.sort()
        return Experience(waits[len(waits) * 99 // 100], waits[-1], [name] if has_failed else [])
