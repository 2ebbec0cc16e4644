"""Counts the bytes that a change of the members sends, against those that have to move."""

import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from beside_peers import progress
from client import Client, counters
from rounds import FAULTY, Plan, row
from stores import Tidings

from tests.harness import wait

KEYS_MAX = 60_000
VALUE_BYTES = 500
PARTITIONS = 1024
COPIES = 3
SIZES = (4, 6, 5, 3)
RATIO_MAX = 2


def joins(plan: Plan, root: Path, stack: ExitStack) -> str:
    store = Tidings(3, root, stack, spare=3)
    keys = min(plan.most_keys, KEYS_MAX)
    load(store, stack, keys)
    one_copy = sum(report["bytes"] for report in reports(store)) / COPIES

    rows = []
    for size in SIZES:
        name = f"from {len(store.nodes)} to {size}"
        moves, sent = resize(store, size)
        needed = one_copy * moves / PARTITIONS
        progress(f"{name}: {sent / needed:.2f} times the data")

        held = sum(report["keys"] for report in reports(store))
        if held != COPIES * keys or sent >= RATIO_MAX * needed:
            FAULTY.append(f"{name} members")
        rows.append(row(name, f"{needed / 1e6:.1f}", f"{sent / 1e6:.1f}", f"{sent / needed:.2f}"))

    table = "\n".join(rows)
    return f"""\
| members | MB that have to move | MB sent | ratio |
|---|--:|--:|--:|
{table}

A ring with three copies holds {keys:,} values of {VALUE_BYTES} bytes, and no client writes. What \
has to move is one copy of each key and its record for each new replica.
The bytes sent are the kernel's count for loopback, from `ring commit` until no member has strays. \
They include headers, gossip, the Raft log and the polling of the status.
"""


def load(store: Tidings, stack: ExitStack, keys: int) -> None:
    client = Client(store, stack)
    for first in range(0, keys, 100):
        numbers = range(first, min(first + 100, keys))
        pairs = (f"key:{number:016} {os.urandom(VALUE_BYTES // 2).hex()}" for number in numbers)
        client.expect(f"MSET {' '.join(pairs)}", "+OK")
    wait("each member has all keys", lambda: {it["keys"] for it in reports(store)} == {keys}, 0.5)


def resize(store: Tidings, size: int) -> tuple[int, float]:
    """Returns how many copies of partitions have moved, and the bytes that were sent."""
    store.start_spares(max(0, size - len(store.nodes)))
    leaving = store.nodes[size:]
    flags = [f"--remove={node.name}" for node in leaving]
    command = [store.program, "ring", "plan", "--json", "--http-addr", store.nodes[0].address]
    moves = json.loads(subprocess.check_output(command + flags))["moves"]

    def is_settled() -> bool:
        found = reports(store)
        return len(found) == size and not any(report["strays"] for report in found)

    _, before, _ = counters(store)
    store.operate("ring", "commit", *flags)
    wait("no member has strays", is_settled, pause=1, seconds=600)
    _, after, _ = counters(store)

    # The next commit would add them again.
    for node in leaving:
        store.nodes.remove(node)
        node.kill()
        wait(f"{node.title} counts as down", lambda one=node: not is_alive(store, one.name))
    return moves, after - before


def reports(store: Tidings) -> list[Any]:
    """Those of the members that answer."""
    ring = store.nodes[0].ask("GET", "/v1/tidings/ring") or {}
    return [member["report"] for member in ring.get("members", []) if member["report"]]


def is_alive(store: Tidings, name: str) -> bool:
    members = store.nodes[0].ask("GET", "/v1/tidings/members")
    return any(member["name"] == name and member["status"] == "alive" for member in members)
