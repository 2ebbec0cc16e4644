"""Lets loads take turns, and makes tables of their results."""

import time
from collections.abc import Sequence
from statistics import median
from typing import NamedTuple

import loads
from beside_peers import progress
from loads import Load, Result
from stores import Store

FILL_SECONDS = 1200
# The runs in which Tidings has failed a request or answered wrongly.
FAULTY: list[str] = []


class Plan(NamedTuple):
    keys: int
    most_keys: int
    rounds: int
    round_seconds: int


FULL = Plan(500_000, 5_000_000, 5, 4)
QUICK = Plan(2_000, 20_000, 1, 1)


def spread(values: Sequence[float], digits: int = 0) -> str:
    low, middle, high = (f"{pick(values):,.{digits}f}" for pick in (min, median, max))
    return f"{middle} ({low}–{high})" if len(values) > 1 else middle


def row(*cells: object) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def load_of(mode: str, store: Store, option: str = "") -> Load:
    return Load(mode, [node.redis for node in store.entrances()], store.nodes, option)


def fill(store: Store, first: int, keys: int) -> None:
    progress(f"filling {store.scratch.name} to {keys:,} keys")
    result = loads.run(load_of("fill", store, str(first)), keys, FILL_SECONDS)
    progress(f"{result.rate:,.0f} keys per second; {result.errors} writes were repeated")
    store.settle()


def in_turns(plan: Plan, work: dict[str, Load]) -> dict[str, list[Result]]:
    """Each round begins with another load."""
    names = list(work)
    results: dict[str, list[Result]] = {name: [] for name in names}
    for number in range(plan.rounds):
        for name in names[number % len(names) :] + names[: number % len(names)]:
            time.sleep(0.3)  # for what the previous system still writes in the background
            result = loads.run(work[name], plan.keys, plan.round_seconds)
            progress(f"{name}: {result.rate:,.0f} per second, {result.faults} faults")
            results[name].append(result)
    return results


def rate_table(title: str, results: dict[str, list[Result]]) -> str:
    cpu = ["µs of CPU, servers", "µs of CPU, client"]
    lines = [row(title, "per second", *cpu, "errors", "misses", "wrong"), "|---|" + "--:|" * 6]
    for name, runs in results.items():
        servers = f"{median(it.servers_cpu / it.answers for it in runs) * 1e6:,.1f}"
        client = f"{median(it.client_cpu / it.answers for it in runs) * 1e6:,.1f}"
        faults = map(sum, zip(*((it.errors, it.misses, it.wrong) for it in runs), strict=True))
        lines.append(row(name, spread([it.rate for it in runs]), servers, client, *faults))
    return "\n".join(lines)


def ratio(name: str, ours: list[Result], theirs: list[Result]) -> str:
    times = median(it.rate for it in ours) / median(it.rate for it in theirs)
    if any(it.faults for it in ours):
        FAULTY.append(name)
    return row(name, f"{times:.2f}")
