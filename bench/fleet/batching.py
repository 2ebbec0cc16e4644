"""The part `batch`: what a longer `batch` saves while checks flap, and what it costs in time."""

import sys
from functools import partial

import fleets
import router
from failing_checks import FLAP_SECONDS, Workload
from figures import Figures
from metering import growth
from watching import running

BATCHES = ["10ms", "100ms", "250ms"]


def section(quick: bool) -> str:
    size = 10 if quick else 50
    trials = 4 if quick else 20
    figures = Figures(*BATCHES)
    for batch in BATCHES:
        print(f"measuring a batch of {batch}", file=sys.stderr)
        with fleets.tidings(f"batch-{batch}", size, {"gossip": {"batch": batch}}) as members:
            measure(Workload(members), trials, figures, batch)

    return f"""{figures}

Each column is a cluster of {size} agents with that value of `batch`, of which {BATCHES[0]} is the
default. The instances, the watchers and the trials are those of the part `health` while flapping: a
tenth of all checks change every {FLAP_SECONDS} s.
"""


def measure(workload: Workload, trials: int, figures: Figures, batch: str) -> None:
    def read() -> dict[str, float]:
        return {**workload.read(), "packets a second": router.counters()["sent"]["packets"]}

    record = partial(figures.add, "until all watchers know, ms", batch)
    with running(workload.watchers):
        workload.wait_for_timers()
        with workload.flapping():
            used = growth(read, partial(workload.time_failures, trials, record))

    for row in ["changes a second", "packets a second", "CPU time of all agents, ms/s"]:
        figures.add(row, batch, used.rate(row))
