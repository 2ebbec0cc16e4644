"""The part `answers`: what a small answer costs after a change, among few and many instances."""

import json
import socket
import statistics
import struct
import sys
import time
import urllib.parse
from collections.abc import Callable
from functools import partial
from pathlib import Path

from figures import Figures

from tests.harness import LONG_PATIENCE, Agent, Cluster, require, usage, wait_long

AUTHORS = 10
SERVICES = 1000
CHANGES = 30
PAUSE = 0.1
PTR = struct.pack(">2H", 12, 1)
ROUTES = {
    "`health/state/critical`": "/v1/health/state/critical",
    "`catalog/services` with a filter": "/v1/catalog/services?filter="
    + urllib.parse.quote('"rare" in ServiceTags'),
    "`catalog/nodes`": "/v1/catalog/nodes",
    "`tidings/verdict`": "/v1/tidings/verdict",
    "`health/service` of one instance": "/v1/health/service/changing",
}


def section(quick: bool) -> str:
    sizes = [10_000, 1_000] if quick else [100_000, 10_000]
    figures = Figures(*(f"among {size:,}" for size in sizes))
    for size in sizes:
        print(f"measuring among {size:,}", file=sys.stderr)
        with Cluster() as cluster:
            for row, value in measure(cluster, size).items():
                figures.add(row, f"among {size:,}", value)

    return f"""{figures}

{AUTHORS} agents without signatures offer the instances of {SERVICES:,} services from files. One
check changes {CHANGES} times, and a further agent answers one request after each change. The table
has the median of that agent's CPU time during the request, and its CPU time for a restart.
"""


def measure(cluster: Cluster, size: int) -> dict[str, float]:
    for author in range(AUTHORS):
        file = Path(f"services-{size}-{author}.json")
        file.write_text(json.dumps({"services": list(map(define, range(author, size, AUTHORS)))}))
        start(cluster, f"author-{author}", f"--services={file}")

    changing = start(cluster, "changing")
    definition = {"Name": "changing", "Check": {"TTL": "10h"}}
    changing.put("/v1/agent/service/register", definition)
    asked = start(cluster, "asked")
    wait_long("it has all instances", partial(has_all, asked, size))

    questions: dict[str, Callable[[], object]] = {
        row: partial(asked.send, "GET", path) for row, path in ROUTES.items()
    }
    questions["a reverse lookup in DNS"] = partial(look_up_address, asked)
    costs = {f"{row}, ms": cost(changing, asked, ask) for row, ask in questions.items()}

    asked.stop()
    asked.launch().wait_until_ready(LONG_PATIENCE)
    wait_long("it has all instances again", partial(has_all, asked, size))
    alarms = asked.send("GET", "/metrics").count('alarm="paused"')
    return {**costs, "a restart, s": cpu_seconds(asked), "it has raised `paused`": min(alarms, 1)}


def define(number: int) -> dict[str, object]:
    check = {"ttl": "10h", "status": "passing"}
    name = f"service-{number % SERVICES}"
    return {"name": name, "id": f"{name}-{number}", "tags": ["http"], "check": check}


def start(cluster: Cluster, name: str, *flags: str) -> Agent:
    first = next(iter(cluster.agents.values()), None)
    cluster.agents[name] = Agent(name, first, flags, profile="lan").launch()
    return cluster.agents[name].wait_until_ready(LONG_PATIENCE)


def has_all(agent: Agent, size: int) -> bool:
    """The last services have an instance from the end of each file."""
    last = [f"service-{number}" for number in range(SERVICES - AUTHORS, SERVICES)]
    counts = [len(agent.ask("GET", f"/v1/health/service/{name}?passing")) for name in last]
    return sum(counts) == AUTHORS * size // SERVICES


def cost(changing: Agent, asked: Agent, ask: Callable[[], object]) -> float:
    ask()  # only the first request may read the whole catalog

    used = []
    for number in range(CHANGES):
        changing.put(f"/v1/agent/check/{['pass', 'warn'][number % 2]}/service:changing")
        time.sleep(PAUSE)

        before = cpu_seconds(asked)
        ask()
        used.append(cpu_seconds(asked) - before)
    return statistics.median(used) * 1000


def cpu_seconds(agent: Agent) -> float:
    return usage.cpu_seconds(agent.process.process.pid)


def look_up_address(agent: Agent) -> None:
    labels = [*reversed(agent.gossip.partition(":")[0].split(".")), "in-addr", "arpa", ""]
    name = b"".join(bytes([len(label)]) + label.encode() for label in labels)
    host, _, port = agent.dns.partition(":")

    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(10)
        client.sendto(struct.pack(">6H", 1, 0, 1, 0, 0, 0) + name + PTR, (host, int(port)))
        (answers,) = struct.unpack_from(">H", client.recv(4096), 6)
    require(answers > 0, "the address of the agents has a name")
