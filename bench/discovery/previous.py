"""Measures the rates of lookups beside the build in PREVIOUS_BIN."""

import os
import statistics

from rates import SECONDS, WORKLOADS, fill, measure
from systems import cluster

from tests.harness import peers, require

ROUNDS = 5
TARGET = 0.9


def main() -> None:
    previous = os.environ.get("PREVIOUS_BIN", "")
    require(os.access(previous, os.X_OK), "PREVIOUS_BIN has to name the program to compare with")
    peers.install(["wrk"])
    print(f"""
## Rates, beside the previous release

Each build has three agents, with the data and the load of the comparison with Consul. They take
turns for {ROUNDS} rounds of {SECONDS} s. The table has the medians, and the range of the ratio.

| per second | now | previous | ratio | target |
|---|--:|--:|--:|--:|""")
    with cluster("Tidings", 3) as now, cluster("previous", 3, binary=previous) as before:
        fill(now)
        fill(before)
        for name, workload, _ in WORKLOADS:
            rounds = [[measure(workload, it)[0] for it in (now, before)] for _ in range(ROUNDS)]
            ours, theirs = map(statistics.median, zip(*rounds, strict=True))
            ratios = sorted(one[0] / one[1] for one in rounds)
            ratio = statistics.median(ratios)
            print(
                f"| {name} | {ours:,.0f} | {theirs:,.0f} "
                f"| {ratio:.2f} ({ratios[0]:.2f}–{ratios[-1]:.2f}) "
                f"| ≥ {TARGET}, {'met' if ratio >= TARGET else 'missed'} |",
                flush=True,
            )


if __name__ == "__main__":
    main()
