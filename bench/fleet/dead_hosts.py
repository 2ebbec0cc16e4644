"""The parts `proxy` and `small`: how soon Traefik drops the instances of hosts that vanish."""

import json
import random
import sys
import time
from collections.abc import Callable, Mapping
from functools import partial

from backends import SERVICE, offered
from figures import Figures
from ordinary_day import DAYS, Day, day_of
from secure_hosts import HTTP_PORT, Member

from tests.harness import Process, network_of, peers, request, wait_long

API = "127.0.0.1:8081"
SAMPLE_SECONDS = 0.05
# The hosts, those that offer the service, and those that vanish.
Case = tuple[int, int, int]
ONE_OF_SEVEN = {"one dead host of seven": (7, 4, 1)}
SMALL = {
    "one dead host of five": (5, 5, 1),
    "two dead hosts of five": (5, 5, 2),
    "four dead hosts of eight": (8, 8, 4),
}


def one(quick: bool) -> str:
    return section(ONE_OF_SEVEN, "Four of the seven hosts offer a service.", quick)


def in_small(quick: bool) -> str:
    return section(SMALL, "All hosts offer a service.", quick)


def section(cases: Mapping[str, Case], setting: str, quick: bool) -> str:
    trials = 1 if quick else 5
    figures = Figures(*DAYS)
    for case, (size, offering, dead) in cases.items():
        for system in DAYS:
            with day_of(system, f"proxy{dead}of{size}", size, offering) as day:
                traefik = start_traefik(day.observer)
                for _ in range(trials):
                    times = trial(day, dead)
                    print(f"{case}, {system}: {times}", file=sys.stderr)
                    for client, seconds in times.items():
                        figures.add(f"{case}: gone from {client}, s", system, seconds)
                traefik.stop()

    return f"""{figures}

{setting} A host that vanishes is killed, and its packets are dropped. It is never one of the three
servers. Traefik has `watch: true` and otherwise its defaults, and uses the agent of a server. The
time runs until the last dead instance is gone from Traefik's servers, or from that agent's answer
to `?passing`. Each case has {trials} trials. Agents of both systems restart without leaving, and
Tidings has `refused_wait = "5s"`.
"""


def start_traefik(member: Member) -> Process:
    flags = [
        "--entrypoints.web.address=:80",
        f"--entrypoints.traefik.address={API}",
        "--api.insecure=true",
        "--global.checkNewVersion=false",
        f"--providers.consulcatalog.endpoint.address=127.0.0.1:{HTTP_PORT}",
        f"--providers.consulcatalog.endpoint.token={member.operator_token}",
        "--providers.consulcatalog.watch=true",
    ]
    command = [*member.network.inside, peers.path("traefik"), *flags]
    return Process(f"traefik-{member.name}", command)


def servers(member: Member) -> set[str] | None:
    """The addresses to which the Traefik on this host sends requests, once it answers."""
    try:
        with network_of(member.network.pid):
            status, text = request(
                API, "GET", f"/api/http/services/{SERVICE['Name']}@consulcatalog"
            )
    except ConnectionRefusedError:  # it is still starting
        return None

    if status != 200:
        return set() if status == 404 else None
    urls = [server["url"] for server in json.loads(text)["loadBalancer"].get("servers", [])]
    return {url.removeprefix("http://").partition(":")[0] for url in urls}


def restore(day: Day) -> list[str]:
    """Returns the addresses of the backends once Traefik has them all."""
    addresses = [backend.member.address for backend in day.backends]
    day.restore()
    wait_long("Traefik has all", lambda: servers(day.observer) == set(addresses))
    time.sleep(5 + random.random())  # or each trial would begin in the same phase of the probes
    return addresses


def trial(day: Day, dead: int) -> dict[str, float]:
    addresses = restore(day)
    began = time.monotonic()
    day.vanish(day.backends[-dead:])
    clients = {
        "Traefik": partial(servers, day.observer),
        "`?passing`": partial(offered, day.observer),
    }
    times = first_agreement(clients, set(addresses[:-dead]))

    time.sleep(8)  # until the verdict
    return {client: times[client] - began for client in clients}


def first_agreement(
    clients: Mapping[str, Callable[[], set[str] | None]], expected: set[str]
) -> dict[str, float]:
    """When each client first has exactly these addresses."""
    times: dict[str, float] = {}

    def all_agree() -> bool:
        for client, addresses in clients.items():
            if client not in times and addresses() == expected:
                times[client] = time.monotonic()
        return len(times) == len(clients)

    wait_long("all have dropped the dead hosts", all_agree, SAMPLE_SECONDS)
    return times
