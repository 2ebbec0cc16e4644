"""Measures FLUSHDB on slow disks, beside a second client that renews a lock.

With PREVIOUS_BIN, it does so for that release too, and for a ring that has members of both.
"""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import patch

from tests.harness import Cluster, require
from tests.redis.comparison import Connection
from tests.redis.disks import FLUSH_MS, flushes
from tests.redis.servers import start

KEYS = 45_000
OK = (b"+", b"OK")
# Deleting key by key takes about 3,000.
FLUSHES_MAX = 1000


def fill(client: Connection) -> None:
    for first in range(0, KEYS, 1000):
        pairs = [word for key in range(first, first + 1000) for word in [b"key:%d" % key, b"1"]]
        replies = client.ask([[b"MSET", *pairs]])
        require(replies == [OK], f"MSET: {replies}")


def clear(name: str, ports: list[int]) -> int:
    """Prints a row, and returns the flushes."""
    client, bystander = Connection(ports[0], 2), Connection(ports[1], 2)
    client.socket.settimeout(300)
    fill(client)
    bystander.ask([[b"SELECT", b"1"], [b"SET", b"lock", b"mine"]])

    slowest = 0.0
    flushes_before, began = flushes(), time.monotonic()
    with ThreadPoolExecutor() as pool:
        flush = pool.submit(lambda: (client.ask([[b"FLUSHDB"]]), time.monotonic() - began))
        while not flush.done():
            asked = time.monotonic()
            renewed = bystander.ask([[b"EXPIRE", b"lock", b"600"]])
            slowest = max(slowest, time.monotonic() - asked)
            require(renewed == [(b":", b"1")], f"{name}, the lock: {renewed}")
            time.sleep(0.2)
    count = flushes() - flushes_before

    replies, seconds = flush.result()
    require(replies == [OK], f"{name}, FLUSHDB: {replies}")
    require(client.ask([[b"KEYS", b"*"]]) == [(b"*", [])], f"{name}: keys are left")
    print(f"{name:36} {seconds:7.2f} s {count:8} {slowest:14.2f} s")
    return count


def measure_clearing(variables: dict[str, str]) -> None:
    rings = {"this release": ""}
    if "PREVIOUS_BIN" in os.environ:
        rings |= {"the previous release": "abcd", "with two previous members": "bc"}

    print(f"{f'FLUSHDB of {KEYS:,}, {FLUSH_MS} ms':36} {'time':>9}  flushes  slowest renewal")
    for name, previous in rings.items():
        with Cluster() as cluster:
            with patch.dict(os.environ, variables):
                ports = start(cluster, "abc", previous=previous)
            count = clear(name, ports)
        require(bool(previous) or count <= FLUSHES_MAX, f"{count} flushes: expected {FLUSHES_MAX}")
