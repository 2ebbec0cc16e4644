"""Times pipelines, a script beside two writers, and a small flush, on Tidings and on Valkey.

Start it with `bench/run store pipelines`. It needs root.
"""

import json
import statistics
import sys
import threading
import time

from tests.harness import Cluster, isolation, peers, require
from tests.redis.comparison import Connection
from tests.redis.servers import start, start_valkey

SCRIPT = "EVAL return(redis.call('hincrby',KEYS[1],'own',1)) 1 @"
JSON_SCRIPT = "EVAL return(#cjson.encode(cjson.decode(redis.call('get',KEYS[1])))) 1 @"
DOCUMENT = json.dumps([{"id": n, "name": f"user-{n}"} for n in range(680)], separators=(",", ":"))
PIPELINES = {
    "`INCR`": ["INCR @"],
    "scripts": [SCRIPT],
    "pairs of `HSET` and `EXPIRE`": ["HSET @ a 1", "EXPIRE @ 6000"],
    "transactions": ["MULTI", "INCR @", "EXPIRE @ 6000", "EXEC"],
}


def timed(client: Connection, lines: list[str], prefix: str = "", keys: int = 1) -> float:
    """Sends the lines for each key."""
    texts = [line.replace("@", f"{prefix}:{number}") for number in range(keys) for line in lines]
    commands = [text.encode().split() for text in texts]

    began = time.monotonic()
    errors = [text for kind, text in client.ask(commands) if kind == b"-"]
    require(not errors, f"{lines}: {errors[:1]}")
    return time.monotonic() - began


def beside_writers(ports: list[int]) -> float:
    stop = threading.Event()

    def write(port: int) -> None:
        writer = Connection(port, 2)
        while not stop.is_set():
            timed(writer, ["HINCRBY @ hits 1"])

    for port in ports[1:3]:
        threading.Thread(target=write, args=[port], daemon=True).start()
    client = Connection(ports[0], 2)
    slowest = max(timed(client, [SCRIPT]) for _ in range(200))
    stop.set()
    return slowest


def measure(ports: list[int]) -> dict[str, float]:
    client = Connection(ports[0], 2)
    timed(client, [f"SET @ {DOCUMENT}"], "document", 20)
    runs: dict[str, list[float]] = {}
    for run in range(7):
        for place, (name, lines) in enumerate(PIPELINES.items()):
            seconds = timed(client, lines, f"{run}:{place}", 1000)
            runs.setdefault(f"a pipeline of 1,000 {name}", []).append(seconds)
        seconds = timed(client, [JSON_SCRIPT], "document", 20)
        runs.setdefault("20 scripts that decode and encode 19 kB of JSON", []).append(seconds)
    runs["the slowest of 200 scripts beside two writers of their key"] = [beside_writers(ports)]

    for part in range(200):
        timed(client, [f"SET @ {'x' * 200}"], f"filler:{part}", 1000)
    for _ in range(5):
        runs.setdefault("`KEYS rare:*` among 228,000", []).append(timed(client, ["KEYS rare:*"]))

    timed(client, ["SELECT 1"])
    for _ in range(5):
        timed(client, ["SET @ 1"], keys=200)
        runs.setdefault("`FLUSHDB` of 200 beside those", []).append(timed(client, ["FLUSHDB"]))

    for part in range(45):
        timed(client, ["SET @ 1"], f"many:{part}", 1000)
    runs["`FLUSHDB` of 45,000"] = [timed(client, ["FLUSHDB"])]
    return {name: statistics.median(times) for name, times in runs.items()}


def main() -> None:
    with Cluster() as cluster:
        ours = measure(start(cluster, "abc"))
    theirs = measure([start_valkey("--appendonly", "yes", "--appendfsync", "always")[1]] * 3)

    print("| work | Tidings, ms | Valkey, ms | ratio |\n|---|--:|--:|--:|")
    for name, seconds in ours.items():
        other = theirs[name]
        print(f"| {name} | {1000 * seconds:,.0f} | {1000 * other:.1f} | {seconds / other:.0f} |")


peers.install(["valkey"])
sys.exit(isolation.isolated("bench/pipelines", main, on_disk=True))
