"""Measures the time from the failure of an agent until its Node has the condition."""

import argparse
import os
import random
import statistics
import sys
import time

from provenance import release

from tests.harness import isolation, peers, wait_long
from tests.kubernetes.reporter.apiserver import VERSION, ApiServer
from tests.kubernetes.reporter.cluster import VOTERS, Cluster
from tests.parts import API_SERVER

NODES = 20
KILLED, SILENT = "`kill -9`: the port is closed", "the host is silent: its packets are dropped"
REPORT = """# The Kubernetes reporter

Measured with {release} and kube-apiserver {version}, on loopback and {cores} cores. There are
{nodes} Nodes with an agent each, and three more agents with a reporter each. The agents have
default timers, and the reporters have the arguments and rights of the manifests. No kubelet runs.

Each trial takes another agent, at a random moment. The table has the seconds until a read of the
Node shows `TidingsAgentFailed=True`. The reads are 50 ms apart.

| failure | trials | median | worst |
|---|--:|--:|--:|
{rows}

A silent host takes longer by design: it may only be paused, so gossip waits for
`pause_tolerated`, which is 5 s.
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
    wait_long("the agent is back", lambda: all(map(cluster.sees_all, VOTERS)))
    return seconds


def measure(trials: dict[str, int]) -> None:
    cluster = Cluster(ApiServer(), NODES)
    nodes = iter(cluster.nodes)
    seconds = {
        failure: [trial(cluster, next(nodes), failure) for _ in range(count)]
        for failure, count in trials.items()
    }
    rows = "\n".join(
        f"| {failure} | {len(it)} | {statistics.median(it):.1f} | {max(it):.1f} |"
        for failure, it in seconds.items()
    )
    report = REPORT.format(
        release=release(), version=VERSION, nodes=NODES, cores=os.cpu_count(), rows=rows
    )
    print(report)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="only try the script")
    flags = parser.parse_args()
    trials = {KILLED: 3, SILENT: 1} if flags.quick else {KILLED: 13, SILENT: 7}
    peers.install(API_SERVER.split())
    return isolation.isolated("bench/kubernetes", lambda: measure(trials))


if __name__ == "__main__":
    sys.exit(main())
