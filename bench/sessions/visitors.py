"""Loads sessions into stores, and sends requests for them."""

import time
from collections.abc import Callable, Iterable
from concurrent import futures
from typing import NamedTuple, TypeVar

import loads
from beside_peers import progress
from figures import number
from loads import Load, Result
from metered import Metered, MeteredKvrocks
from rounds import FAULTY, load_of, row

Item = TypeVar("Item")
Outcome = TypeVar("Outcome")
# The cells of a table, by the titles of their rows.
Column = dict[str, float | str]

LOAD_SECONDS = 3600
COMPACTION_SECONDS = 120


class Scale(NamedTuple):
    keys: int
    seconds: int
    is_alone: bool = False  # the large stores run without Kvrocks


def side_by_side(
    what: str, work: Callable[[Item], Outcome], items: Iterable[Item]
) -> list[Outcome]:
    progress(what)
    with futures.ThreadPoolExecutor() as pool:
        running = [pool.submit(work, item) for item in items]
        while futures.wait(running, timeout=15).not_done:
            progress(f"still {what}")
        return [future.result() for future in running]


def open_sessions(store: Metered, keys: range) -> Column:
    if isinstance(store, MeteredKvrocks):
        store.flush_each_write("no")
        load = load_of("open-by-name", store, str(keys.start))._replace(clients=2)
    else:
        load = load_of("open-by-slot", store, str(keys.start))._replace(clients=24)

    result = loads.run(load, keys.stop, LOAD_SECONDS)
    progress(
        f"{store.name} has {keys.stop:,} sessions after {result.seconds:.0f} s, with "
        f"{result.servers_cpu:.0f} s of CPU; {result.errors} writes were repeated"
    )
    peak = store.memory_bytes("VmHWM:")

    if isinstance(store, MeteredKvrocks):
        store.flush_each_write()
    wait_for_compactions(store)
    store.settle()
    return {"loading: the highest RSS, MB": peak / 1e6}


def wait_for_compactions(store: Metered) -> None:
    for _ in range(COMPACTION_SECONDS // 2):
        before = store.usage()
        time.sleep(2)
        if store.usage().since(before).written_bytes < 1e6:
            return
    progress(f"{store.name} still writes after {COMPACTION_SECONDS} s, which the figures include")


def send(load: Load, keys: int, seconds: int) -> Result:
    """A fault lets the benchmark fail at its end, so that the other figures are not lost."""
    result = loads.run(load, keys, seconds)
    if result.faults:
        counts = f"{result.errors} errors, {result.misses} misses, {result.wrong} wrong"
        FAULTY.append(f"{load.mode} at {load.servers[0].title}: {counts}")
    return result


def latency(result: Result) -> str:
    failed = f"; {result.faults:,} failed" if result.faults else ""
    return f"{number(result.wait_ms(50))} ({number(result.wait_ms(99))}){failed}"


def table(columns: dict[str, Column]) -> str:
    lines = [row("", *columns), "|---|" + "--:|" * len(columns)]
    for title in dict.fromkeys(title for column in columns.values() for title in column):
        cells = (column.get(title, "") for column in columns.values())
        texts = (cell if isinstance(cell, str) else number(round(cell, 3)) for cell in cells)
        lines.append(row(title, *texts))
    return "\n".join(lines)
