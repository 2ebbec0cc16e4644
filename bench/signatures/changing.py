"""The part `busy`: how soon a change arrives while its author keeps making others."""

import contextlib
import itertools
import json
import os
import random
import subprocess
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

from tests.harness import Agent, Sandbox, call, network_of, request, require, wait, wait_long
from tests.harness.access import presenting

ROUND_TRIP = 0.07
CHANGES_PER_SECOND = 20
ADMINISTRATORS = 3
INSTANCES = 120
TOKENS = 150
LIMIT_SECONDS = 25


@dataclass
class Arrivals:
    seconds: list[float] = field(default_factory=list)
    changes_per_second: float = 0


class Member:
    """An agent with the files of `tidings setup`, in a network of its own."""

    def __init__(self, place: Place, number: int) -> None:
        self.place = place
        self.name = f"host{number}"
        self.for_setup = f"{self.name}={address(number)}"
        self.network = Sandbox(self.name)

    def start(self) -> None:
        folder = Path("cluster/hosts", self.name).resolve()
        settings = folder / "agent.toml"
        for usual in ["/etc/tidings", "/var/lib/tidings", "/var/log/tidings"]:
            settings.write_text(settings.read_text().replace(usual, str(folder)))

        command = Agent(self.name, binary=self.place.binary, bare=True, config=settings).command()
        with open(self.place.logs / f"{self.name}.log", "wb") as log:
            subprocess.Popen([*self.network.inside, *command], stdout=log, stderr=log)

    def send(self, method: str, path: str, body: object, secret: str) -> tuple[int, str]:
        with network_of(self.network.pid):
            status, text = request("127.0.0.1:8500", method, path, body, presenting(secret))
        return status, text

    def ask(self, method: str, path: str, body: object = None) -> Any:
        status, text = self.send(method, path, body, operator_token())
        require(status == 200, f"{self.name}: {method} {path}: {status} {text}")
        return json.loads(text or "null")

    def accepts(self, secret: str) -> bool:
        status, text = self.send("GET", "/v1/acl/token/self", None, secret)
        require(status in (200, 403), f"{self.name}: {status} {text}")
        return status == 200

    def offers_watched(self) -> bool:
        return bool(self.ask("GET", "/v1/health/service/watched?passing"))


def operator_token() -> str:
    return Path("cluster/operator.token").read_text().strip()


def start_cluster(place: Place, members: list[Member]) -> None:
    def setup(command: str, *words: str) -> None:
        with network_of(members[0].network.pid):
            call([place.binary, "setup", command, "cluster", *words], stdout=subprocess.DEVNULL)

    setup("init", *(member.for_setup for member in members[:ADMINISTRATORS]))
    for member in members[ADMINISTRATORS:]:
        setup("add", member.for_setup, "--service", "web", "--service", "watched")

    for member in members:
        member.start()
    setup("finish")
    wait_long("all have the token", lambda: all(one.accepts(operator_token()) for one in members))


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
        return time_of_removal(members, lambda: report("watched", "fail"), Member.offers_watched)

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
    members = [Member(place, number) for number in range(size)]
    with contextlib.closing(DelayLine([member.network for member in members], ROUND_TRIP)):
        start_cluster(place, members)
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
