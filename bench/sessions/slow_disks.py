"""Measures whom a slow disk holds up."""

import signal
import time
from contextlib import ExitStack

from beside_peers import progress
from loads import CLIENTS, Load, Result
from metered import Disk, Metered, MeteredKvrocks, MeteredTidings
from stores import Node
from visitors import Column, Scale, latency, open_sessions, send, side_by_side, table

READ_MS = 50
COLD_READERS = 8
CACHED_RATE = 100
FLUSH_MS = 150
WRITE_RATE = 200


def cold_reads(scale: Scale, stack: ExitStack) -> str:
    keys = scale.keys // 5
    seconds = max(2, scale.seconds // 3)
    stores = {
        "Tidings, one member": MeteredTidings(1, stack),
        "Tidings, three members": MeteredTidings(3, stack),
        "Kvrocks": MeteredKvrocks(stack),
    }
    side_by_side("loading", lambda store: open_sessions(store, range(keys)), stores.values())

    return f"""\
{table({name: beside_cold_readers(store, keys, seconds) for name, store in stores.items()})}

Each store has {keys:,} sessions, and restarts to empty its caches. Then each `pread` of each node
takes {READ_MS} ms more, and {COLD_READERS} clients read random sessions without a pause. At the
same node, {CLIENTS} others each read one cached session, {CACHED_RATE} times a second in all. The
first second has a row of its own, because Tidings learns from a slow read that it should
use other threads. The rows below it cover the next {seconds} s.
Times are the median and, in parentheses, the 99th percentile."""


def beside_cold_readers(store: Metered, keys: int, seconds: int) -> Column:
    for node in store.nodes:
        store.restart(node, signal.SIGTERM)
    store.settle()

    # A read asks only two owners, so each has to get the keys into its own cache.
    for node in store.nodes:
        send(Load("visit", [node.redis], store.nodes, str(CACHED_RATE)), CLIENTS, 1)
    cached = Load("visit", [store.nodes[0].redis], store.nodes, str(CACHED_RATE))
    cold = cached._replace(option="", clients=COLD_READERS)
    alone = send(cached, CLIENTS, 1)

    def read_both(seconds: int) -> list[Result]:
        return side_by_side(
            f"reading from {store.scratch.name}",
            lambda load: send(load, keys if load is cold else CLIENTS, seconds),
            [cached, cold],
        )

    for node in store.nodes:
        Disk(node).delay(read_ms=READ_MS)
    at_first, _ = read_both(1)
    beside, slow = read_both(seconds)
    for node in store.nodes:
        node.kill()

    return {
        "a cached `GET` before the delay, ms": latency(alone),
        "a cached `GET` in the first second of the delay, ms": latency(at_first),
        "a cached `GET` beside the cold readers, ms": latency(beside),
        "a cold `GET`, ms": latency(slow),
        "cold reads a second": slow.rate,
    }


def slow_flushes(scale: Scale, stack: ExitStack) -> str:
    store = MeteredTidings(3, stack)
    *healthy, slow = store.nodes
    seconds = max(2, scale.seconds // 2)
    # Without lifetimes, since the end of so many keys would disturb the later windows.
    unpaced = Load("create", [node.redis for node in healthy], store.nodes)
    paced = unpaced._replace(mode="abandon", option=str(WRITE_RATE))

    def speeds() -> Column:
        at_slow = paced._replace(addresses=[slow.redis])
        return {
            "`SET` at the healthy members, ms": latency(send(paced, CLIENTS, 2)),
            "`SET` at the slow member, ms": latency(send(at_slow, CLIENTS, 2)),
            "`SET NX` of 100 bytes without pauses, a second": send(unpaced, CLIENTS, 2).rate,
        }

    before = speeds()
    # On a busy machine, a limit without this cap would let writes pass that wait for the slow disk.
    limit_ms = min(2 * send(paced, CLIENTS, 2).wait_ms(95) + 5, FLUSH_MS)

    Disk(slow).delay(flush_ms=FLUSH_MS)
    began = time.monotonic()
    regained: float | None = None
    named: float | None = None
    while (elapsed := time.monotonic() - began) < seconds:
        if named is None and is_named_as_slow(slow, healthy[0]):
            named = elapsed

        wait_ms = send(paced, CLIENTS, 1).wait_ms(95)
        progress(f"after {elapsed:.0f} s, 95 % of the writes take at most {wait_ms:.1f} ms")
        if wait_ms > limit_ms:
            regained = None
        elif regained is None:
            regained = elapsed

    after = speeds()
    for what, when in [("writes have regained their speed", regained), ("it is named", named)]:
        after[f"until {what}, s"] = f"over {seconds}" if when is None else round(when, 1)
    return f"""\
{table({"before": before, "with the slow disk": after})}

Each flush of one of three members takes {FLUSH_MS} ms more. For {seconds} s, {CLIENTS} clients
create {WRITE_RATE} sessions a second at the other two. Writes have regained their speed once 95 %
of them take at most {limit_ms:.1f} ms in every further second, which is twice the earlier time plus
5 ms, and at most the delay. The member is named when the verdict on the cluster, at a healthy
member, calls it slow. The other rows take 2 s each, before and after that time. Times are the
median and, in parentheses, the 99th percentile."""


def is_named_as_slow(slow: Node, asked: Node) -> bool:
    problems = asked.ask("GET", "/v1/tidings/verdict")["cluster"]["problems"]
    return any("slow" in problem["name"] and slow.name in str(problem) for problem in problems)
