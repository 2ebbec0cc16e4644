"""Counts what it costs to end a session, and to prolong one."""

import binascii
import secrets
import time
from contextlib import ExitStack
from pathlib import Path

from beside_peers import progress
from client import Client
from metered import Metered, MeteredKvrocks, MeteredTidings, field
from visitors import Column, Scale, table

SPARSE_KEYS = 150
LARGE_BYTES = 50_000
TOUCHES = 200
# For the commits that follow the reply to a write.
AFTERMATH_SECONDS = 3


def expiry(scale: Scale, stack: ExitStack) -> str:
    store = MeteredTidings(3, stack)
    client = Client(store, stack)
    spread = scale.seconds / 4
    patience = 3 * scale.seconds
    time.sleep(AFTERMATH_SECONDS)

    keys = sparse_keys()
    idle = store.usage()
    for _ in keys:
        client.expect(f"SET {keys[-1]} {random_text(500)} EX 3600", "+OK")
    time.sleep(AFTERMATH_SECONDS)

    before = store.usage()
    lifetime = round(spread) + 3 * AFTERMATH_SECONDS
    for count, key in enumerate(keys):
        time.sleep(max(0, before.seconds + spread * count / SPARSE_KEYS - time.monotonic()))
        client.expect(f"SET {key} {random_text(500)} EX {lifetime}", "+OK")
    time.sleep(AFTERMATH_SECONDS)
    written = store.usage()

    last_deadline = written.seconds - AFTERMATH_SECONDS + lifetime
    while any((left := records(store)).values()) and time.monotonic() < last_deadline + patience:
        progress(f"{store.usage().since(written).flushes} flushes since the writes; left: {left}")
        time.sleep(5)
    waited = time.monotonic() - last_deadline
    time.sleep(AFTERMATH_SECONDS)
    left = records(store)

    column: Column = {
        "flushes for the write of a key": written.since(before).flushes / SPARSE_KEYS,
        "flushes for its end": store.usage().since(written).flushes / SPARSE_KEYS,
        "flushes for a repeated write of one key": before.since(idle).flushes / SPARSE_KEYS,
        "watched after the last deadline, s": round(waited),
        "values left on a member": left["keys"],
        "tombstones left on a member": left["tombstones"],
    }
    return f"""\
{table({"Tidings": column})}

Three idle members get {SPARSE_KEYS} sessions within {spread:g} s, one at a time, and each in
another partition. They expire at the same pace. All flushes of all members count, until no value
and no tombstone is left, or for {patience} s. The removal of what is left then is not counted.
A write to an idle partition also pays for a ballot, which the repeated writes do not."""


def sparse_keys() -> list[str]:
    names = (f"ses:{number:016}" for number in range(10 * SPARSE_KEYS))
    by_partition = {binascii.crc_hqx(name.encode(), 0) % 16384 // 16: name for name in names}
    return list(by_partition.values())[:SPARSE_KEYS]


def records(store: MeteredTidings) -> dict[str, int]:
    """The most that a member has of each kind."""
    members = store.nodes[0].ask("GET", "/v1/tidings/ring")["members"]
    reports = [member["report"] for member in members]
    return {kind: max(report[kind] for report in reports) for kind in ["keys", "tombstones"]}


def touch(_scale: Scale, stack: ExitStack) -> str:
    kvrocks = MeteredKvrocks(stack)
    kvrocks.flush_each_write()
    theirs = touch_costs(kvrocks, stack)
    ours = touch_costs(MeteredTidings(3, stack), stack)
    return f"""\
{table({"Tidings, three members": ours, "Kvrocks": theirs})}

A key with {LARGE_BYTES:,} bytes gets `EXPIRE` {TOUCHES} times, one at a time, at each member in
turn. The cells are the means for one command, over all members. The network's bytes are all packets
on loopback with their headers, also those of the client and of gossip."""


def touch_costs(store: Metered, stack: ExitStack) -> Column:
    clients = [Client(store, stack, place) for place in range(len(store.nodes))]
    value = random_text(LARGE_BYTES)
    clients[0].expect(f"SET large {value} EX 3600", "+OK")
    time.sleep(1)

    sent_before = loopback_bytes()
    before = store.usage()
    for turn in range(TOUCHES):
        clients[turn % len(clients)].expect(f"EXPIRE large {3601 + turn}", ":1")
    seconds = time.monotonic() - before.seconds

    time.sleep(1)  # for a member that is behind
    used = store.usage().since(before)
    sent = loopback_bytes() - sent_before

    clients[-1].expect("GET large", value)
    return {
        "time, ms": 1000 * seconds / TOUCHES,
        "bytes on the network": sent / TOUCHES,
        "bytes to the disks": used.written_bytes / TOUCHES,
        "flushes": used.flushes / TOUCHES,
    }


def loopback_bytes() -> int:
    return field(Path("/proc/net/dev"), "lo:")


def random_text(length: int) -> str:
    return secrets.token_urlsafe(length)[:length]
