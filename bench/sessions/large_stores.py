"""Measures steady traffic and restarts in stores with many sessions."""

import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

from beside_peers import progress
from loads import CLIENTS, Result
from metered import Metered, MeteredKvrocks, MeteredTidings, read_bytes
from rounds import load_of
from visitors import Column, Scale, latency, open_sessions, send, side_by_side, table

# The modes of load.rs, with their requests per second.
TRAFFIC = {"visit": 1000, "touch": 100, "abandon": 100}
EXPIRY = {"abandon": 100}
COMMANDS = {"visit": "`GET`", "touch": "`EXPIRE`", "abandon": "`SET`"}
STOPS = {"after SIGKILL": signal.SIGKILL, "after a clean stop": signal.SIGTERM}
WARMING_SECONDS = 2


def members(scale: Scale, stack: ExitStack) -> str:
    stores = start(3, scale, stack)
    columns = grow_and_measure(stores, range(scale.keys), scale)
    return f"""\
{table(columns)}

Each of three members has all {scale.keys:,} sessions, and the clients are spread over them. Memory
is that of the largest member, and the other costs are the means for one.
{method(scale)}"""


def growth(scale: Scale, stack: ExitStack) -> str:
    stores = start(1, scale, stack)
    few = grow_and_measure(stores, range(scale.keys), scale)
    print(table(few), file=sys.stderr)
    many = grow_and_measure(stores, range(scale.keys, 10 * scale.keys), scale)

    columns = {}
    for name in few:
        columns[f"{name}, {scale.keys:,}"] = few[name]
        columns[f"{name}, {10 * scale.keys:,}"] = many[name]
        columns[f"{name}, ratio"] = ratios(many[name], few[name])
    return f"""\
{table(columns)}

A single member grows from the first size to the second, and keeps its hot keys. {method(scale)}"""


def start(count: int, scale: Scale, stack: ExitStack) -> list[Metered]:
    tidings = MeteredTidings(count, stack)
    return [tidings] if scale.is_alone else [tidings, MeteredKvrocks(stack)]


def method(scale: Scale) -> str:
    return f"""\
Times of commands are the median and, in parentheses, the 99th percentile.

In each second of *traffic*, clients read {TRAFFIC["visit"]:,} and touch {TRAFFIC["touch"]} of
{hot_keys(scale):,} hot sessions, and create {TRAFFIC["abandon"]} that expire after 2 s. Each
command has {CLIENTS} connections. During *expiry*, only the short-lived writes go on. Each window
lasts {scale.seconds} s, for all servers at once, so it can miss upkeep that is rarer. The thread
`tidings-tables` compacts the files and reclaims their space.

Then one node restarts twice, without clients, and with its files in the kernel's cache. Tidings is
ready when it counts in all quorums (`tidings_store_ready`), and Kvrocks when it answers."""


def hot_keys(scale: Scale) -> int:
    return scale.keys // 100


def grow_and_measure(stores: list[Metered], keys: range, scale: Scale) -> dict[str, Column]:
    loaded = side_by_side("loading", lambda store: open_sessions(store, keys), stores)
    for store in stores:
        send(load_of("visit", store), hot_keys(scale), WARMING_SECONDS)

    def windows(store: Metered) -> Column:
        return window(store, "traffic", TRAFFIC, scale) | window(store, "expiry", EXPIRY, scale)

    served = side_by_side(f"sending requests for {2 * scale.seconds} s", windows, stores)

    columns = {}
    for store, loading, serving in zip(stores, loaded, served, strict=True):
        loading["files, MB"] = file_bytes(store) / 1e6
        [restarting] = side_by_side("restarting", lambda store: restarts(store, keys.stop), [store])
        columns[store.name] = loading | serving | restarting
    return columns


def window(store: Metered, name: str, rates: dict[str, int], scale: Scale) -> Column:
    def send_at_rate(mode: str) -> Result:
        return send(load_of(mode, store, str(rates[mode])), hot_keys(scale), scale.seconds)

    threads_before = store.read_by_threads()
    before = store.usage()
    with ThreadPoolExecutor() as pool:
        results = dict(zip(rates, pool.map(send_at_rate, rates), strict=True))
    used = store.usage().since(before)
    threads = store.read_by_threads() - threads_before
    progress(f"{store.name}, {name}: bytes read by threads: {dict(threads.most_common(4))}")

    node_seconds = used.seconds * len(store.nodes)
    column: Column = {f"{COMMANDS[mode]}, ms": latency(result) for mode, result in results.items()}
    column |= {
        "answers a second, in all": sum(result.rate for result in results.values()),
        "CPU, % of a core": 100 * used.cpu_seconds / node_seconds,
        "RSS, MB": store.memory_bytes("VmRSS:") / 1e6,
        "flushes a second": used.flushes / node_seconds,
        "written, MB/s": used.written_bytes / 1e6 / node_seconds,
        "read, MB/s": used.read_bytes / 1e6 / node_seconds,
    }
    if isinstance(store, MeteredTidings):
        column["of that, by `tidings-tables`"] = threads["tidings-tables"] / 1e6 / node_seconds
    return {f"{name}: {title}": cell for title, cell in column.items()}


def restarts(store: Metered, keys: int) -> Column:
    node = store.nodes[-1]
    column: Column = {}
    for name, how in STOPS.items():
        progress(f"{store.name} starts {name}")
        column[f"{name}: until it is ready, s"] = store.restart(node, how)
        read = read_bytes(node)
        column[f"{name}: read until then, MB"] = read / 1e6

        time.sleep(1)
        column[f"{name}: read in the next second, MB"] = (read_bytes(node) - read) / 1e6

    result = send(load_of("visit", store), keys, 2)
    return column | {f"then `GET` of any session by {CLIENTS} clients, a second": result.rate}


def file_bytes(store: Metered) -> int:
    total = 0
    for file in store.nodes[0].directory.rglob("*"):
        with suppress(FileNotFoundError):  # a compaction has just removed it
            total += file.stat().st_size
    return total


def ratios(above: Column, below: Column) -> Column:
    column: Column = {}
    for title, cell in above.items():
        other = below[title]
        if isinstance(cell, float) and isinstance(other, float) and round(other, 3):
            column[title] = cell / other
    return column
