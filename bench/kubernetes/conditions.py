"""Measures the time from the failure of an agent until its Node has the condition."""

import argparse
import json
import os
import random
import statistics
import sys
import time
from pathlib import Path

from tests.kubernetes.reporter.apiserver import VERSION, ApiServer, wait
from tests.kubernetes.reporter.cluster import LOGS, VOTERS, Cluster, isolated

NODES = 20
TARGET = 5
KILLED, SILENT = "`kill -9`: the port is closed", "the host is silent: its packets are dropped"
RESULTS = LOGS / "seconds.json"
PAGE = """# The Kubernetes reporter

Written by `make bench-kubernetes`: kube-apiserver {version}, {nodes} Nodes with an agent each, and
three more agents with a [reporter](../guides/kubernetes-reporter.md) each, on loopback on a machine
with {cores} cores. The agents have default timers, and the reporters have the arguments and rights
of the manifests. No kubelet ran.

Each trial takes another agent, at a random moment. The table has the seconds until a read of the
Node shows `TidingsAgentFailed=True`. The reads are 50 ms apart.

| failure | trials | median | worst | target for the median |
|---|--:|--:|--:|---|
{rows}

A silent host takes longer by design: it may only be paused, so gossip waits for
[`pause_tolerated`](../internals/protocol/detection.md#the-deadline), which is 5 s.
"""


def trial(cluster: Cluster, node: str, failure: str) -> float:
    time.sleep(random.uniform(1, 2))
    began = time.monotonic()
    cluster.kill(node) if failure == KILLED else cluster.cut([node])
    cluster.expect(node, "True", pause=0.05)
    seconds = time.monotonic() - began
    print(f"{failure}: {seconds:.1f} s", file=sys.stderr, flush=True)
    cluster.kill(node)
    if failure == SILENT:
        cluster.heal()
    cluster.start(node)
    cluster.expect(node, "False")
    wait("the agent is back", lambda: all(map(cluster.sees_all, VOTERS)))
    return seconds


def measure(trials: dict[str, int]) -> None:
    cluster = Cluster(ApiServer(), NODES)
    nodes = iter(cluster.nodes)
    seconds = {
        failure: [trial(cluster, next(nodes), failure) for _ in range(count)]
        for failure, count in trials.items()
    }
    RESULTS.write_text(json.dumps(seconds))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--page", type=Path, help="write the results to this file")
    parser.add_argument("--quick", action="store_true", help="only try the script")
    flags = parser.parse_args()
    trials = {KILLED: 3, SILENT: 1} if flags.quick else {KILLED: 13, SILENT: 7}
    if code := isolated(lambda: measure(trials)):
        return code
    seconds: dict[str, list[float]] = json.loads(RESULTS.read_text())
    is_met = statistics.median(seconds[KILLED]) <= TARGET
    targets = {KILLED: f"≤ {TARGET}, {'met' if is_met else 'missed'}", SILENT: "none"}
    rows = "\n".join(
        f"| {failure} | {len(it)} | {statistics.median(it):.1f} | {max(it):.1f} "
        f"| {targets[failure]} |"
        for failure, it in seconds.items()
    )
    page = PAGE.format(version=VERSION, nodes=NODES, cores=os.cpu_count(), rows=rows)
    print(page)
    if flags.page:
        flags.page.write_text(page)
    return int(not is_met)


if __name__ == "__main__":
    sys.exit(main())
