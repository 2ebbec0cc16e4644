"""Measures one real agent among played members. Start it with bench/scale/run."""

import argparse
import os
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path

import metering
import sections
from figures import Figures
from played import INSTANCES_EACH, WATCHERS, MeasuredAgent, StandIn, gossip_bytes
from provenance import release

from tests.harness import TIDINGS, wait_long
from tests.harness.isolation import isolated

Rows = Iterator[tuple[str, float]]

SIZES = [100, 1000, 10_000]
CHANGES = {
    "health": "a change of health, as a leaf of the tree",
    "relayed-health": "the same as the first relay of a zone",
    "tag": "a change of a tag",
    "suspicion": "a suspicion and its refutation",
}
ROUTES = [
    "/metrics",
    "/v1/health/service/service-1?passing",
    "/v1/catalog/services",
    "/v1/tidings/overview",
]
COMMANDS = ["status", "members", "services"]
STORING_SECONDS = 12  # an agent stores the services of others ten seconds after their arrival
SCRAPE_SECONDS = 15
OUTAGE_SECONDS = 5

HEAD = f"""\
# One agent in a large cluster

`make bench-scale` writes this page. One real agent has the signatures, the encryption, the ACLs
and the audit log of [`tidings setup`](../../docs/start/production.md), and a data directory. A
second process, `crates/stand-in`, plays all other members on real sockets. Each of them offers
{INSTANCES_EACH} instances, and they are in three zones. {WATCHERS} clients watch a service each.

Times are the agent's CPU time, without that of its clients. Bytes are those between the agent and
the members, in both directions and with IP headers. Private memory is the anonymous RSS.

- A join and a restart last until the agent shows all instances, and {STORING_SECONDS} s longer.
- Idling is measured soon after the join, so it includes whatever that has left to gossip.
- The cost of a change or a request is a mean, less what the agent uses while it idles. It
  includes the answers to watchers, whom a change concerns more often in a small cluster.
- In the outage, one zone falls silent and is accused within {OUTAGE_SECONDS} s. It lasts until the
  agent lists all those members as failed.

The played members answer at once and never disagree, and each change reaches the agent once. So
this shows the work of one agent, and not how fast or how reliably a real cluster converges.
"""


def section(size: int, quick: bool) -> str:
    binaries = [TIDINGS, *([Path(other)] if (other := os.environ.get("OTHER_BIN")) else [])]
    figures = Figures(*map(release, binaries))
    for number, binary in enumerate(binaries):
        agent = MeasuredAgent(Path(f"cluster-{size}-{number}").resolve(), binary, size)
        stand_in = StandIn(agent.folder, size)
        for row, value in measure(agent, stand_in, quick):
            print(f"{release(binary)}: {row}: {value:.2f}", file=sys.stderr)
            figures.add(row, release(binary), value)

        agent.process.stop()
        stand_in.process.communicate()
    return str(figures)


def measure(agent: MeasuredAgent, stand_in: StandIn, quick: bool) -> Rows:
    def read() -> Mapping[str, float]:
        return {"ms": agent.cpu_ms(), "bytes": gossip_bytes()}

    yield from start("a join", agent)
    agent.take_acl_token()
    with agent.watched():
        yield from idle(agent, read, 6 if quick else 2 * SCRAPE_SECONDS)
        for command, row in CHANGES.items():
            count = 100 if quick else 400
            cost = metering.cost_of_one(read, partial(change, stand_in, command), count, 0.015)
            yield f"{row}, ms", cost["ms"]
            yield f"{row}, bytes", cost["bytes"]
        yield from requests(agent, read, 3 if quick else 10)

    agent.process.stop()
    yield from start("a restart", agent)
    with agent.watched():
        used = metering.growth(read, partial(outage, agent, stand_in)).amounts
    yield "an outage of a third, ms", used["ms"]
    yield "an outage of a third, MB", used["bytes"] / 1e6


def start(what: str, agent: MeasuredAgent) -> Rows:
    before = gossip_bytes()
    agent.start()
    time.sleep(STORING_SECONDS)

    yield f"{what}, ms", agent.cpu_ms()
    yield f"{what}, MB", (gossip_bytes() - before) / 1e6
    yield f"private memory after {what}, MB", agent.private_mb()


def idle(agent: MeasuredAgent, read: metering.Read, seconds: int) -> Rows:
    def scrape() -> None:
        for _ in metering.paced(2, seconds / 2):
            agent.ask("GET", "/metrics")

    time.sleep(metering.AFTERMATH_SECONDS)
    used = metering.growth(read, partial(time.sleep, seconds))
    yield "idling, ms/s", used.rate("ms")
    yield "idling, bytes/s", used.rate("bytes")

    used = metering.growth(read, scrape)
    yield f"idling with a scrape every {seconds // 2} s, ms/s", used.rate("ms")


def change(stand_in: StandIn, command: str, _number: int) -> None:
    stand_in.do(command)


def requests(agent: MeasuredAgent, read: metering.Read, count: int) -> Rows:
    works: dict[str, Callable[[], object]] = {
        **{route: partial(agent.ask, "GET", route) for route in ROUTES},
        **{f"tidings {command}": partial(agent.run, command) for command in COMMANDS},
    }
    idling = metering.growth(read, partial(time.sleep, 3)).rate("ms")
    for name, work in works.items():
        work()  # the first one may build an index
        used = [metering.growth(read, work) for _ in range(count)]
        yield f"`{name}`, ms", sum(it.amounts["ms"] - idling * it.seconds for it in used) / count


def outage(agent: MeasuredAgent, stand_in: StandIn) -> None:
    dead = range(2, stand_in.size, 3)
    stand_in.do("outage")
    for place in metering.paced(len(dead), OUTAGE_SECONDS / len(dead)):
        stand_in.do(f"accuse {dead[place]}")

    def has_noticed() -> bool:
        return agent.metric('tidings_members{status="failed"}') >= len(dead)

    wait_long("the agent lists the zone as failed", has_noticed, SCRAPE_SECONDS)


PARTS = {str(size): (f"Among {size:,} members", partial(section, size)) for size in SIZES}


def run(options: argparse.Namespace) -> None:
    sections.run(options, HEAD, PARTS, recorded=PARTS)


if __name__ == "__main__":
    chosen = sections.parse(__doc__, PARTS, has_page=True)
    name = "-".join(["bench-scale", *chosen.parts])
    sys.exit(isolated(name, lambda: run(chosen), on_disk=True))
