"""Default pipelines of 1,000 keys succeed, and run once. Valkey is the control.

redis-py wraps a pipeline in MULTI, gives up after 5 s, and then repeats it. With `--slow-disks`,
each flush takes 5 ms more, and each call's time is printed with that of a plain pipeline.
"""

import json
import os
import struct
import subprocess
import sys
from pathlib import Path
from unittest.mock import patch

from tests.harness import CHECKOUT, LONG_PATIENCE, Cluster, call, require
from tests.redis.programs import launcher
from tests.redis.servers import refusals, start, start_valkey

FLUSH_MS = 5  # as on a network disk


def slow_disks() -> dict[str, str]:
    """The variables with which a server's flushes are delayed."""
    library, numbers = Path("preload.so").resolve(), Path("disk").resolve()
    call(["rustc", "--edition=2024", "-o", library, CHECKOUT / "bench/sessions/preload.rs"])
    numbers.write_bytes(struct.pack("3Q", 0, FLUSH_MS, 0))
    return {"LD_PRELOAD": str(library), "BENCH_DISK": str(numbers)}


def run_calls(server: str, mode: str, port: int) -> dict[str, float]:
    """The program checks the results, and returns the seconds of each call."""
    words = [*launcher("python-programs", "bulk"), mode, str(port)]
    done = subprocess.run(words, text=True, capture_output=True, timeout=LONG_PATIENCE, check=False)
    require(not done.returncode, f"{server}, with {mode} pipelines: {done.stderr[-3000:]}")
    return dict(json.loads(done.stdout))


def print_times(server: str, default: dict[str, float], plain: dict[str, float]) -> None:
    print(f"{f'{server}, {FLUSH_MS} ms for each flush':32} {'default':>9} {'plain':>9} ratio")
    for name, seconds in default.items():
        print(f"{name:32} {seconds:7.2f} s {plain[name]:7.2f} s {seconds / plain[name]:5.1f}")


def main() -> None:
    require(sys.argv[1:] in [[], ["--slow-disks"]], f"{sys.argv[1:]}: expected --slow-disks")
    is_timed = bool(sys.argv[1:])
    Path("agent.toml").write_text('redis_split_transactions = "parallel"\n')

    with Cluster() as cluster:
        with patch.dict(os.environ, slow_disks() if is_timed else {}):
            tidings = start(cluster, "abc", "--config", str(Path("agent.toml").resolve()))[0]
            _, valkey = start_valkey("--appendonly", "yes", "--appendfsync", "always")

        for server, port in [("Valkey", valkey), ("Tidings", tidings)]:
            seconds = run_calls(server, "default", port)
            if is_timed:
                print_times(server, seconds, run_calls(server, "plain", port))

        refused = refusals(*cluster.agents.values())
        require(not refused, f"the agents have refused {refused}")
    print("redis-py's pipeline, Django's set_many and delete_pattern each handle 1,000 keys once")


if __name__ == "__main__":
    main()
