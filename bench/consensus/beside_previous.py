"""Measures three voters beside three of the previous release, and prints the page."""

import os
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

import trials
from beside_peers import FULL, Plan, in_turns, main
from voters import Cluster, Tidings

PLAN = FULL._replace(idle_seconds=5, write_rounds=8, read_rounds=6, leader_kills=8)


class Previous(Tidings):
    name = "previous"

    def install(self) -> Path:
        return Path(os.environ["PREVIOUS_BIN"])


def row(name: str, samples: Sequence[Sequence[float]], digits: int) -> str:
    def cell(values: Sequence[float]) -> str:
        low, middle, high = (f"{pick(values):,.{digits}f}" for pick in (min, median, max))
        return f"{middle} ({low}–{high})" if len(values) > 1 else middle

    now, before = map(median, samples)
    return f"| {name} | {' | '.join(map(cell, samples))} | {now / before:.2f} |"


def measure(plan: Plan, clusters: list[Cluster]) -> Iterator[str]:
    for cluster in clusters:
        cluster.found()
        cluster.settled_leader()
    time.sleep(plan.idle_seconds)

    def load(mode: str, cluster: Cluster) -> trials.Rate:
        time.sleep(0.5)  # for what the other cluster still writes in the background
        return trials.rate(cluster, mode, plan.keys, plan.round_seconds)

    in_turns("creating the keys", 1, clusters, partial(load, "fill"))
    for mode, name, rounds in [
        ("write", "durable write", plan.write_rounds),
        ("read", "linearizable read", plan.read_rounds),
    ]:
        results = in_turns(f"{name}s", rounds, clusters, partial(load, mode))
        per_second, voters, _ = zip(*(zip(*one, strict=True) for one in results), strict=True)
        yield row(f"{name}s per second", per_second, 0)
        yield row(f"CPU time of all voters per {name}, µs", voters, 0)
    sizes = [[trials.megabytes(cluster, "Pss")] for cluster in clusters]
    yield row("PSS per voter after the load, MB", sizes, 1)
    gaps = in_turns("killing the leader", plan.leader_kills, clusters, trials.time_without_writes)
    yield row("leader killed: seconds without writes", gaps, 2)


def page(plan: Plan, rows: list[str]) -> str:
    table = "\n".join(rows)
    return f"""\
# Consensus, beside the previous release

Written by `make bench-consensus PREVIOUS_BIN=FILE`, with [the same method](consensus.md#method) as
beside Consul and etcd, on a machine with {os.cpu_count()} cores. Each program is built by its own \
`make build`.
The clusters take turns: {plan.write_rounds} rounds of writes, {plan.read_rounds} of reads, and \
{plan.leader_kills} killed leaders. Cells have the median and the range.

| | now | previous | ratio |
|---|--:|--:|--:|
{table}
"""


def compare(plan: Plan, scratch: Path, stack: ExitStack) -> str:
    folders = [Path(tempfile.mkdtemp(dir=scratch)) for _ in range(2)]
    clusters: list[Cluster] = [Tidings(folders[0], stack), Previous(folders[1], stack)]
    return page(plan, list(measure(plan, clusters)))


if __name__ == "__main__":
    main(__doc__, PLAN, compare)
