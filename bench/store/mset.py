"""Times `MSET` over several slots beside the previous release, which takes no locks for it.

Run it in the checkout: `PYTHONPATH=$PWD TIDINGS_BIN=… PREVIOUS_BIN=… python3 bench/store/mset.py`.
"""

import statistics
import sys

from tests.harness import Cluster, isolation, peers
from tests.redis.servers import run, start

ROUNDS = 3
# The options of valkey-benchmark. Its `MSET` has ten keys, which `-r` draws from so many.
LOADS = {
    "one client": "-c 1 -r 1000000 -n 1000",
    "one client, in pipelines of 16": "-c 1 -P 16 -r 1000000 -n 3000",
    "32 clients": "-c 32 -r 1000000 -n 3000",
    "32 clients that share 20 keys": "-c 32 -r 20 -n 2000",
}


def rate(port: int, options: str) -> float:
    printed = run(peers.path("valkey-benchmark"), *f"-p {port} -t mset --csv {options}".split())
    return float(printed.splitlines()[-1].split('","')[1])


def measure(previous: str) -> dict[str, float]:
    with Cluster() as cluster:
        # The second member is not the coordinator, as most are not.
        port = start(cluster, "abc", previous=previous)[1]
        return {
            name: statistics.median(rate(port, options) for _ in range(ROUNDS))
            for name, options in LOADS.items()
        }


def main() -> None:
    before, now = measure("abcd"), measure("")
    print("| `MSET` of ten keys | per second | the previous release | ratio |\n|---|--:|--:|--:|")
    for name, ours in now.items():
        print(f"| {name} | {ours:,.0f} | {before[name]:,.0f} | {ours / before[name]:.2f} |")


peers.install(["valkey"])
sys.exit(isolation.isolated("bench/mset", main, on_disk=True))
