"""Measures what a failover with large values costs, and a restart with all keys in one slot."""

import itertools
import os
import threading
import time
from binascii import crc_hqx
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from client import Client, counters
from rounds import Plan, row, spread
from stores import Node, Tidings

from tests.harness import usage

PAGE_BYTES = 100_000
PARTITIONS = 1024
SLOTS = 16_384
# The seconds after the last page, and whether the leader dies then. It replaces its large batches
# after one second.
CASES = {
    "killed 4 s after the last value": (4.0, True),
    "killed at once": (0.0, True),
    "not killed, as the control": (4.0, False),
}


def recovering(plan: Plan, root: Path, stack: ExitStack) -> str:
    rounds = min(plan.rounds, 3)
    rows = []
    for name, (pause, dies) in CASES.items():
        runs = []
        for _ in range(rounds):
            with ExitStack() as own:
                runs.append(fail_over(Tidings(3, root, own), own, pause, dies=dies))
        sent, written, slowest = zip(*runs, strict=True)
        rows.append(row(name, spread(sent, 1), spread(written, 1), spread(slowest)))
    table = "\n".join(rows)

    keys = plan.keys * 2 // 5
    seconds, read = restart(Tidings(3, root, stack), stack, keys)
    return f"""\
| the leader is | MB sent | MB written | the slowest command, ms |
|---|--:|--:|--:|
{table}

Each partition that one of three members leads, a third of {PARTITIONS:,}, gets a value of \
{PAGE_BYTES // 1000} kB. Then that member gets SIGKILL. For the next 8 s, 30 tiny `SET`s and 30 \
`GET`s a second go to the others.
A failed command ends the benchmark. The bytes are the kernel's counts for loopback, and for the \
survivors' calls to write, in {rounds} rounds. They include those commands, and any compaction.
The disks get more, because each flush writes whole pages.

| a restart with all keys in one slot | |
|---|--:|
| until all members are ready, s | {seconds:.1f} |
| the most that a member reads, MB | {read:.1f} |

The slot has {keys:,} values of 500 bytes, and a client adds 100 a second. One member is killed, \
and starts again after 10 s. Its reads include the opening of its files.
"""


def keys_led_by(node: Node) -> list[str]:
    keys: dict[int, str] = {}
    for number in range(100_000):
        key = f"page{number}"
        keys.setdefault(crc_hqx(key.encode(), 0) % SLOTS * PARTITIONS // SLOTS, key)
    assert len(keys) == PARTITIONS

    def leader(key: str) -> object:
        return node.ask("GET", f"/v1/tidings/ring/owners/{key}")["owners"][0]["name"]

    return [key for key in keys.values() if leader(key) == node.name]


def fail_over(
    store: Tidings, stack: ExitStack, pause: float, *, dies: bool
) -> tuple[float, float, float]:
    client = Client(store, stack, 1)
    for key in keys_led_by(store.nodes[0]):
        client.expect(f"SET {key} {os.urandom(PAGE_BYTES // 2).hex()}", "+OK")
    time.sleep(pause)

    victim = store.nodes.pop(0)
    before = traffic(store)
    if dies:
        victim.kill()
    with ThreadPoolExecutor(60) as pool:
        probes = [pool.submit(probe, Client(store, stack, n % 2), n) for n in range(60)]
        slowest = max(each.result() for each in probes)
    sent, written = (new - old for new, old in zip(traffic(store), before, strict=True))
    return sent / 1e6, written / 1e6, slowest * 1000


def probe(client: Client, number: int) -> float:
    """Sends one command a second, and returns the longest wait."""
    start = time.monotonic() + number / 60
    waits = []
    for second in range(8):
        time.sleep(max(0, start + second - time.monotonic()))
        began = time.monotonic()
        if number < 30:
            client.expect(f"SET tiny{number}.{second} 1", "+OK")
        else:
            client.expect(f"GET absent{number}.{second}", "$-1")
        waits.append(time.monotonic() - began)
    return max(waits)


def restart(store: Tidings, stack: ExitStack, keys: int) -> tuple[float, float]:
    client = Client(store, stack, 1)
    names = (f"{{app}}{number}" for number in itertools.count())

    def add(count: int) -> None:
        pairs = (f"{name} {os.urandom(250).hex()}" for name in itertools.islice(names, count))
        client.expect(f"MSET {' '.join(pairs)}", "+OK")

    for _ in range(keys // 200):
        add(200)
    store.settle()

    victim = store.nodes[0]
    with repeating(lambda: add(1)):
        victim.kill()
        time.sleep(10)
        before = [0] + [usage.io_bytes(node.pid, "rchar") for node in store.nodes[1:]]
        began = time.monotonic()
        store.start(victim)
        store.settle()
        seconds = time.monotonic() - began
        after = [usage.io_bytes(node.pid, "rchar") for node in store.nodes]
    read = max(new - old for new, old in zip(after, before, strict=True))
    return seconds, read / 1e6


@contextmanager
def repeating(step: Callable[[], None]) -> Iterator[None]:
    stop = threading.Event()

    def repeat() -> None:
        while not stop.wait(0.01):
            step()

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
        running.result()


def traffic(store: Tidings) -> tuple[float, float]:
    """The bytes on loopback, and those of all calls to write."""
    _, sent, _ = counters(store)
    return sent, sum(usage.io_bytes(node.pid, "wchar") for node in store.nodes)
