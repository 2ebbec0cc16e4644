"""Default pipelines of 1,000 keys succeed, and run once. Valkey is the control.

redis-py wraps a pipeline in MULTI, gives up after 5 s, and then repeats it. With `--slow-disks`,
each flush takes 5 ms more, each call may take three times the flushes of a plain pipeline, and
FLUSHDB is measured too.
"""

import json
import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import patch

from tests.harness import LONG_PATIENCE, Cluster, require
from tests.redis.clearing import measure_clearing
from tests.redis.disks import FLUSH_MS, NUMBERS, slow_disks
from tests.redis.programs import launcher
from tests.redis.servers import ask, refusals, start, start_valkey

Costs = dict[str, tuple[float, int]]  # the seconds and the flushes of each call


def run_calls(server: str, mode: str, port: int) -> Costs:
    """The program checks the results."""
    words = [*launcher("python-programs", "bulk"), mode, str(port), str(NUMBERS)]
    done = subprocess.run(words, text=True, capture_output=True, timeout=LONG_PATIENCE, check=False)
    require(not done.returncode, f"{server}, with {mode} pipelines: {done.stderr[-3000:]}")
    return dict(json.loads(done.stdout))


def compare_costs(server: str, default: Costs, plain: Costs) -> None:
    print(f"{f'{server}, {FLUSH_MS} ms':36} {'default':>9}  flushes {'plain':>9}  flushes")
    for name, (seconds, flushes) in default.items():
        plain_seconds, plain_flushes = plain[name]
        print(f"{name:36} {seconds:7.2f} s {flushes:8} {plain_seconds:7.2f} s {plain_flushes:8}")
        if server == "Tidings" and not name.endswith("in sequence"):
            require(flushes <= 3 * plain_flushes, f"{name} takes too many flushes")


def main() -> None:
    require(sys.argv[1:] in [[], ["--slow-disks"]], f"{sys.argv[1:]}: expected --slow-disks")
    is_timed = bool(sys.argv[1:])
    Path("agent.toml").write_text('redis_split_transactions = "parallel"\n')
    variables = slow_disks() if is_timed else {}

    with Cluster() as cluster:
        with patch.dict(os.environ, variables):
            tidings = start(cluster, "abc", "--config", str(Path("agent.toml").resolve()))[0]
            _, valkey = start_valkey("--appendonly", "yes", "--appendfsync", "always")

        if is_timed:
            # Otherwise the first call alone would pay for electing the leaders of the partitions.
            require(ask(tidings, b"DEL", *(b"%d" % key for key in range(5000))) == b"0", "DEL")

        for server, port in [("Valkey", valkey), ("Tidings", tidings)]:
            costs = run_calls(server, "default", port)
            if is_timed:
                compare_costs(server, costs, run_calls(server, "plain", port))

        refused = refusals(*cluster.agents.values())
        require(not refused, f"the agents have refused {refused}")
    print("redis-py's pipeline, Django's set_many and delete_pattern each handle 1,000 keys once")

    if is_timed:
        measure_clearing(variables)


if __name__ == "__main__":
    main()
