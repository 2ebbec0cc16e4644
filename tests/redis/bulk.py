"""Pipelines and batches of 1,000 keys succeed, and run once. Valkey is the control.

redis-py gives up on a pipeline after 5 s, and then repeats it. With `--slow-disks`, each flush
takes 5 ms more, each call may take three times the flushes of as many plain SETs, and FLUSHDB is
measured too.
"""

import json
import os
import subprocess
import sys
from unittest.mock import patch

from tests.harness import LONG_PATIENCE, Cluster, require
from tests.redis.clearing import measure_clearing
from tests.redis.disks import FLUSH_MS, NUMBERS, slow_disks
from tests.redis.programs import launcher
from tests.redis.servers import ask, refusals, start, start_valkey

Costs = dict[str, tuple[float, int]]  # the seconds and the flushes of each call


def run_calls(server: str, port: int) -> Costs:
    """The program checks the results."""
    words = [*launcher("python-programs", "bulk"), str(port), str(NUMBERS)]
    done = subprocess.run(words, text=True, capture_output=True, timeout=LONG_PATIENCE, check=False)
    require(not done.returncode, f"{server}: {done.stderr[-3000:]}")
    return dict(json.loads(done.stdout))


def compare_costs(server: str, costs: Costs) -> None:
    print(f"{f'{server}, {FLUSH_MS} ms':44} {'time':>9}  flushes")
    for name, (seconds, flushes) in costs.items():
        print(f"{name:44} {seconds:7.2f} s {flushes:8}")
        _, plain = costs["redis-py: set" + (", one slot" if "one slot" in name else "")]
        require(server == "Valkey" or flushes <= 3 * plain, f"{name} takes too many flushes")


def main() -> None:
    require(sys.argv[1:] in [[], ["--slow-disks"]], f"{sys.argv[1:]}: expected --slow-disks")
    is_timed = bool(sys.argv[1:])
    variables = slow_disks() if is_timed else {}

    with Cluster() as cluster:
        with patch.dict(os.environ, variables):
            tidings = start(cluster, "abc")[0]
            _, valkey = start_valkey("--appendonly", "yes", "--appendfsync", "always")

        if is_timed:
            # Otherwise the first call alone would pay for electing the leaders of the partitions.
            require(ask(tidings, b"DEL", *(b"%d" % key for key in range(5000))) == b"0", "DEL")

        for server, port in [("Valkey", valkey), ("Tidings", tidings)]:
            costs = run_calls(server, port)
            if is_timed:
                compare_costs(server, costs)

        refused = refusals(*cluster.agents.values())
        require(not refused, f"the agents have refused {refused}")
    print("redis-py's pipeline, Django's set_many and delete_pattern each handle 1,000 keys once")

    if is_timed:
        measure_clearing(variables)


if __name__ == "__main__":
    main()
