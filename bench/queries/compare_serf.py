#!/usr/bin/env python3
"""Measures the time until a query has the answers of 100 real agents, beside Serf.

It takes about three minutes, and fails if a query lacks an answer. It needs root, unshare, ip,
nft, serf and the Python package msgpack. TIDINGS_BIN and SERF_BIN name other binaries.
"""

import argparse
import asyncio
import math
import os
import random
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "cluster"))
sys.path.append(str(Path(__file__).resolve().parent.parent))
sys.path.append(str(Path(__file__).resolve().parents[2]))

import network
import predict
from askers import HANDLER, TIMEOUT_SECONDS, Asker, SerfAsker, TidingsAsker
from cluster import Cluster
from provenance import conditions

CHECKOUT = Path(__file__).resolve().parents[2]
SIDE = network.SIDES[0]
CASES = {"with a handler program": True, "without a program": False}
FORMING_SECONDS = 90


@dataclass
class Times:
    """The queries of one system in one case."""

    complete: list[float] = field(default_factory=list)
    incomplete: int = 0

    def median(self) -> float:
        return statistics.median(self.complete) if self.complete else math.nan

    def worst(self) -> float:
        return max(self.complete, default=math.nan)


Measured = dict[str, tuple[Times, Times]]  # for each case: Tidings and Serf


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--nodes", type=int, default=100, help="agents of each system")
    add("--queries", type=int, default=20, help="for each system and case")
    add("--inside", type=Path, help=argparse.SUPPRESS)  # the folder of the run in the namespaces
    options = parser.parse_args()
    if options.nodes < 2 or options.queries < 1:
        parser.error("expected at least two nodes and one query")
    return options


async def form(cluster: Cluster) -> None:
    """Agents join one by one, because a hundred joins of Serf at once can overload the machine."""
    print(f"starting the agents of {cluster.agents[0].binary.name}", file=sys.stderr)
    async with asyncio.timeout(FORMING_SECONDS):
        for agent in cluster.agents:
            await cluster.start([agent])
            await cluster.join([agent])
        await cluster.complete()
    await asyncio.sleep(5)


async def measure_system(agents: list[Asker], queries: int) -> dict[str, Times]:
    measured = {case: Times() for case in CASES}
    async with asyncio.TaskGroup() as tasks:
        cluster = Cluster(list(agents), tasks)
        try:
            await form(cluster)
            for done in range(queries):
                for case, with_program in CASES.items():
                    # An overloaded cluster may not even keep its own timeout.
                    async with asyncio.timeout(4 * TIMEOUT_SECONDS):
                        count, seconds = await random.choice(agents).ask(with_program, len(agents))
                    if count == len(agents):
                        measured[case].complete.append(seconds)
                    else:
                        measured[case].incomplete += 1
                    found = f"{count} answers in {seconds * 1000:.1f} ms"
                    print(f"{done + 1} of {queries}, {case}: {found}", file=sys.stderr)
                    await asyncio.sleep(agents[0].pause_seconds)
        finally:
            await cluster.kill(list(cluster.running))
    return measured


async def measure(folder: Path, nodes: int, queries: int) -> Measured:
    """One cluster after the other, so that neither takes the cores from the other."""
    ours: list[Asker] = [TidingsAsker(folder / "tidings", n, SIDE) for n in range(nodes)]
    serf: list[Asker] = [SerfAsker(folder / "serf", nodes + n, SIDE) for n in range(nodes)]
    first, second = [await measure_system(agents, queries) for agents in (ours, serf)]
    return {case: (first[case], second[case]) for case in CASES}


def rows(case: str, ours: Times, serf: Times) -> str:
    def cells(a: float, b: float) -> str:
        return f"{a * 1000:,.1f} | {b * 1000:,.1f} | {a / b:.3f}".replace("nan", "–")

    return (
        f"| {case}: median, ms | {cells(ours.median(), serf.median())} |\n"
        f"| {case}: worst, ms | {cells(ours.worst(), serf.worst())} |\n"
        f"| {case}: queries that lacked an answer | {ours.incomplete} | {serf.incomplete} | |\n"
    )


def report(options: argparse.Namespace, measured: Measured, others: float) -> str:
    version = subprocess.check_output([options.inside / "serf", "version"], text=True)
    version = version.splitlines()[0].split()[-1]
    return f"""\
# Queries, beside Serf

{conditions(others, options.inside / "tidings")}
The table has the time until all {options.nodes} agents have answered, over {options.queries} \
queries for each system and case.

| | Tidings | Serf {version} | ratio |
|---|--:|--:|--:|
{"".join(rows(case, *times) for case, times in measured.items())}
## Method

Debian's package 0.9.4 of Serf calls itself 0.8.2-dev.
The clusters run one after the other on loopback, with their profile `lan`. Only Tidings encrypts.
Each query goes to a random agent, with a timeout of {TIMEOUT_SECONDS} s. The clock starts before
the connection to that agent is opened, over HTTP for Tidings and over RPC for Serf.

- **With a handler program**, each agent of both systems starts `/bin/sh -c '{HANDLER}'`. All these
  processes share the cores of one machine.
- **Without a program**, Tidings answers `ping`, and Serf acknowledges a query without a handler.

Serf always waits for its timeout, but its time here ends at its last answer. A query that never
had all answers counts in neither the median nor the worst time.

Serf spreads a query by gossip, and Tidings opens a connection to each member. So Tidings needs four
round trips, which loopback makes nearly free, and the work of its asker grows with the members.
"""


def run_inside(options: argparse.Namespace) -> int:
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    network.create()
    total, idle = predict.cpu()
    measured = asyncio.run(measure(options.inside, options.nodes, options.queries))
    total_now, idle_now = predict.cpu()
    own = sum(os.times()[:4]) * os.sysconf("SC_CLK_TCK")  # with the children, which have all ended
    print(report(options, measured, max(0, 1 - (idle_now - idle + own) / (total_now - total))))
    return 1 if any(ours.incomplete for ours, _ in measured.values()) else 0


def run_isolated() -> int:
    if os.geteuid():
        raise SystemExit("not root: the benchmark makes network namespaces")
    ours = os.environ.get("TIDINGS_BIN", str(CHECKOUT / "target/release/tidings"))
    binaries = {"tidings": ours, "serf": os.environ.get("SERF_BIN", "serf")}
    programs = ["unshare", "ip", "nft", *binaries.values()]
    if missing := [it for it in programs if not shutil.which(it)]:
        raise SystemExit(f"these programs are missing: {', '.join(missing)}")
    # The agents run as another user, who may not read the checkout.
    with tempfile.TemporaryDirectory(prefix="tidings-bench-") as name:
        folder = Path(name)
        folder.chmod(0o755)
        for system, binary in binaries.items():
            shutil.copy(str(shutil.which(binary)), folder / system)
        TidingsAsker.prepare(folder / "tidings", SIDE.user)
        return network.call_isolated([sys.executable, "-B", *sys.argv, "--inside", name])


if __name__ == "__main__":
    arguments = parse()
    sys.exit(run_inside(arguments) if arguments.inside else run_isolated())
