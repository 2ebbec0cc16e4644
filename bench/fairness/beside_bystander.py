"""Measures what costly requests do to a bystander, beside Consul and Valkey."""

import argparse
import itertools
import multiprocessing
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from multiprocessing.connection import Connection
from pathlib import Path
from statistics import median
from typing import NamedTuple

import costly
import scaling
import strong_watchers
from bystander import CHECK_TTL, PERIOD, Bystander, Experience
from contenders import PATIENCE, Client, Refused, Server, consul, register, tidings, valkey
from costly import Load, Request
from provenance import release

from tests.harness import CHECKOUT, isolation, peers

SECONDS = 4
Start = Callable[[ExitStack], Server]
# The loads under which the bystander has lost something at Tidings.
HARMFUL: list[str] = []


class Result(NamedTuple):
    bystander: Experience
    answer: str
    memory_bytes: int

    def cells(self) -> list[str]:
        return [self.bystander.cell(), self.answer, f"{self.memory_bytes / 1e6:,.0f}"]


def press(server: Server, load: Load, request: Request, report: Connection) -> None:
    """Runs in a process of its own, so that the bystander never waits for this interpreter."""
    end = time.monotonic() + SECONDS
    numbers = itertools.count(1)
    times: list[float] = []
    refusals: set[str] = set()

    def repeat(client: Client) -> None:
        while (began := time.monotonic()) < end:
            try:
                request(client, next(numbers))
            except Refused as refusal:
                refusals.add(str(refusal))
            except TimeoutError:
                return
            times.append(time.monotonic() - began)

    with ThreadPoolExecutor(load.clients) as pool:
        list(pool.map(repeat, [Client(server) for _ in range(load.clients)]))

    answer = f"{median(times) * 1e3:,.1f}" if times else "none"
    if refusals:
        print(f"refused: {refusals.pop()}", file=sys.stderr)
        answer += ", refused"
    report.send(answer)


def measure(server: Server, load: Load) -> Result:
    request = load.prepare(server)
    bystander = Bystander(server)
    server.forget_peak()
    before = server.memory_bytes("VmRSS")

    forking = multiprocessing.get_context("fork")
    inbox, report = forking.Pipe(duplex=False)
    pressing = forking.Process(target=press, args=(server, load, request, report))
    pressing.start()
    report.close()
    experience = bystander.stand_by(lambda: not inbox.poll())
    pressing.join()

    result = Result(experience, inbox.recv(), max(0, server.memory_bytes("VmHWM") - before))
    print(f"{server.name}: {load.title}: {' | '.join(result.cells())}", file=sys.stderr)
    return result


def measure_all(start: Start, loads: list[Load], instances: int) -> list[Result]:
    with ExitStack() as stack:
        server = start(stack)
        register(server, "web", range(instances))
        return [measure(server, load) for load in loads]


def table(title: str, peer: Start, loads: list[Load], instances: int = 0) -> str:
    name = peer.__name__.title()
    text = f"## {title}\n\n| | the bystander waits, ms | {name} | the request takes, ms | {name} "
    text += f"| more memory, MB | {name} |\n|---|{'--:|' * 6}\n"

    results = [measure_all(start, loads, instances) for start in [tidings, peer]]
    for load, ours, theirs in zip(loads, *results, strict=True):
        if ours.bystander.losses:
            HARMFUL.append(load.title)
        cells = itertools.chain(*zip(ours.cells(), theirs.cells(), strict=True))
        text += f"| {load.title} | {' | '.join(cells)} |\n"
    return text


PARTS: dict[str, Callable[[], str]] = {
    "catalog": lambda: table(
        f"Four clients, and a service of {costly.INSTANCES:,} instances",
        consul,
        costly.ON_LARGE_CATALOG,
        costly.INSTANCES,
    ),
    "administrator": lambda: table("One administrator", consul, costly.OF_ADMINISTRATORS),
    "redis": lambda: table("Four clients of Redis", valkey, costly.OF_REDIS),
    "watchers": scaling.watchers,
    "strong": lambda: strong_watchers.table(HARMFUL),
    "cores": scaling.cores,
}
ONLY_PRINTED = {"watchers"}

INTRODUCTION = f"""# Costly requests and a bystander

Written by `make bench-fairness`, with {release()}, Consul {peers.version("consul")} and Valkey \
{peers.version("valkey")}. Each system has one server, which shares {os.cpu_count()} cores with \
the clients.
The agent of Tidings is its own voter and store, and keeps its files in memory, as Consul does here.

Clients repeat a costly request for {SECONDS} s, and leave if an answer takes {PATIENCE} s. \
Meanwhile a bystander does each of these every {PERIOD * 1e3:.0f} ms, on the ports that the server \
has:
it renews a session, reads its lock, reports a check with a TTL of {CHECK_TTL}, looks up its \
service over HTTP and DNS, and sets and reads a key over Redis.

Its waits count from the time at which a request was due. The tables have the 99th percentile and, \
in parentheses, the maximum, each for the worst kind of request.
They also name whatever it has lost. The time of the costly request is the median, and memory is \
the growth of the server's RSS at its peak.
"""


def run(parts: list[str], page: Path | None) -> None:
    sections = {part: PARTS[part]() for part in parts}
    print(INTRODUCTION, *sections.values(), sep="\n")
    if page:
        recorded = [text for part, text in sections.items() if part not in ONLY_PRINTED]
        page.write_text("\n".join([INTRODUCTION, *recorded]))
    if HARMFUL:
        raise SystemExit(f"FAILED: a client has lost something under: {'; '.join(HARMFUL)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", help=f"some of {', '.join(PARTS)}; by default all")
    parser.add_argument("--page", type=CHECKOUT.joinpath)
    options = parser.parse_args()
    if unknown := [part for part in options.parts if part not in PARTS]:
        parser.error(f"no part {unknown[0]!r}: expected some of {', '.join(PARTS)}")

    peers.install(["consul", "valkey"])
    sys.exit(isolation.isolated("fairness", lambda: run(options.parts or [*PARTS], options.page)))


if __name__ == "__main__":
    main()
