"""The part `busy`: how soon a change arrives while its author keeps making others."""

import contextlib
import itertools
import os
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from cells import Faults, spread
from delay_line import DelayLine, address
from isolation import Place, isolated
from secure_hosts import ADMINISTRATORS, Member, start_cluster

from tests.harness import wait

ROUND_TRIP = 0.07
CHANGES_PER_SECOND = 20
INSTANCES = 120
TOKENS = 150
LIMIT_SECONDS = 25


@dataclass
class Arrivals:
    seconds: list[float] = field(default_factory=list)
    changes_per_second: float = 0


def offers_watched(member: Member) -> bool:
    return bool(member.ask("GET", "/v1/health/service/watched?passing"))


@contextlib.contextmanager
def kept_busy(change: Callable[[int], object]) -> Iterator[Arrivals]:
    """Begins the changes at a fixed rate, however long each takes."""
    arrivals = Arrivals()
    is_over = threading.Event()
    numbers = itertools.count()
    began = time.monotonic()

    def keep_changing() -> int:
        done = 0
        for number in numbers:
            if is_over.wait(began + number / CHANGES_PER_SECOND - time.monotonic()):
                break
            change(number)
            done += 1
        return done

    with ThreadPoolExecutor(8) as pool:
        clients = [pool.submit(keep_changing) for _ in range(8)]
        try:
            time.sleep(8)
            yield arrivals
        finally:
            is_over.set()
        done = sum(client.result() for client in clients)
    arrivals.changes_per_second = done / (time.monotonic() - began)


def time_of_removal(
    members: list[Member], remove: Callable[[], object], has: Callable[[Member], bool]
) -> float:
    wait("all have it", lambda: all(map(has, members)), seconds=LIMIT_SECONDS)
    time.sleep(random.random())  # any phase of the transfers

    began = time.monotonic()
    remove()
    wait("it is gone", lambda: not any(map(has, members)), seconds=LIMIT_SECONDS)
    return time.monotonic() - began


def fail_instances(members: list[Member], trials: int) -> Arrivals:
    author = members[-1]

    def register(service: str, instance: str) -> None:
        check = {"TTL": "1h", "Status": "passing"}
        definition = {"Name": service, "ID": instance, "Port": 80, "Check": check}
        author.ask("PUT", "/v1/agent/service/register", definition)

    def report(instance: str, result: str) -> None:
        author.ask("PUT", f"/v1/agent/check/{result}/service:{instance}")

    def flip(number: int) -> None:
        report(f"web-{number % INSTANCES}", "pass" if number // INSTANCES % 2 else "fail")

    def trial() -> float:
        report("watched", "pass")
        return time_of_removal(members, lambda: report("watched", "fail"), offers_watched)

    register("watched", "watched")
    for number in range(INSTANCES):
        register("web", f"web-{number}")

    with kept_busy(flip) as arrivals:
        arrivals.seconds = [trial() for _ in range(trials)]
    return arrivals


def delete_tokens(members: list[Member], trials: int) -> Arrivals:
    author = members[0]

    def create(number: int) -> Any:
        return author.ask("PUT", "/v1/acl/token", {"Description": f"client {number}"})

    def trial(token: dict[str, str]) -> float:
        return time_of_removal(
            members,
            lambda: author.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}"),
            lambda member: member.accepts(token["SecretID"]),
        )

    with ThreadPoolExecutor(8) as pool:
        tokens = list(pool.map(create, range(TOKENS)))

    with kept_busy(create) as arrivals:
        arrivals.seconds = [trial(token) for token in tokens[:trials]]
    return arrivals


async def measure(place: Place, size: int, trials: int) -> tuple[Arrivals, Arrivals]:
    os.chdir(place.binary.parent)
    members = [Member(f"host{number}", address(number), place.logs) for number in range(size)]
    with contextlib.closing(DelayLine([member.network for member in members], ROUND_TRIP)):
        start_cluster(members, Path("cluster"), place.binary)
        return fail_instances(members, trials), delete_tokens(members, trials)


def section(quick: bool, _: Faults) -> str:
    size = 4 if quick else 6
    trials = 2 if quick else 10
    instances, tokens = isolated("busy", measure, size, trials)

    def cells(arrivals: Arrivals) -> str:
        return f"{spread(arrivals.seconds, 2)} | {arrivals.changes_per_second:.0f}"

    return f"""\
| {size} agents, {ROUND_TRIP * 1000:.0f} ms apart | seconds | other changes a second |
|---|--:|--:|
| a failed instance has left the lookups of all agents | {cells(instances)} |
| all agents refuse a deleted token | {cells(tokens)} |

The agents have the files of `tidings setup`, and {ADMINISTRATORS} of them are administrators. All
packets between them are delayed, so that a round trip takes {ROUND_TRIP * 1000:.0f} ms. In the
first row, the instance's agent keeps flipping the checks of {INSTANCES} others. In the second, the
administrator begins with {TOKENS} tokens, and keeps creating more. Each row has {trials} trials,
which are timed from before the request, by asking the agents every 50 ms.
"""
