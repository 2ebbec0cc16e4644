"""How lookups scale with the size of a service, and with the cores."""

import gzip
import itertools
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from statistics import median

from contenders import Client, Server, register, tidings
from costly import WEB

from tests.harness import usage

WATCHERS = 200
ROUNDS = 5
SECONDS = 2
CLIENTS = 8
NUMBERS = itertools.count(100)


def watchers() -> str:
    rows = []
    with ExitStack() as stack:
        server = tidings(stack)
        for before, size in itertools.pairwise([0, 1000, 10_000]):
            register(server, "web", range(before, size))
            changes = [change(server, size + number) for number in range(ROUNDS)]
            seconds, length = map(median, zip(*changes, strict=True))
            cells = f"{length / 1e6:.1f} | {seconds * 1e3:.0f} | {seconds / length * 1e9:.1f}"
            rows.append(f"| {size:,} | {cells} |\n")

    return f"""## One change with {WATCHERS} watchers

Blocking queries that accept gzip wait for a service, which then gets one more instance. \
The table has the median of {ROUNDS} changes.

| instances | the answer, MB | the agent's CPU time, ms | for each byte, ns |
|--:|--:|--:|--:|
{"".join(rows)}"""


def change(server: Server, number: int) -> tuple[float, int]:
    """Returns its CPU time, and the length of the answer."""
    clients = [Client(server) for _ in range(WATCHERS)]
    clients[0].get(WEB)
    for client in clients:
        client.send("GET", f"{WEB}&index={clients[0].index}")
    time.sleep(0.3)

    before = usage.cpu_seconds(server.pid)
    register(server, "web", range(number, number + 1))
    bodies = {client.receive() for client in clients}
    seconds = usage.cpu_seconds(server.pid) - before

    answer = gzip.decompress(bodies.pop())
    if bodies or f'"web-{number}"'.encode() not in answer:
        raise SystemExit("FAILED: not all watchers got the new instance")
    return seconds, len(answer)


def cores() -> str:
    first, second, *_ = sorted(os.sched_getaffinity(0))
    with ExitStack() as stack:
        servers = [tidings(stack, str(first)), tidings(stack, f"{first},{second}")]
        for server in servers:
            register(server, "web", range(200))
        rounds = [[rate_of(server) for server in servers] for _ in range(ROUNDS)]

    one, two = map(median, zip(*rounds, strict=True))
    return f"""## One core and two

{CLIENTS} clients look up 200 instances, each time with a new filter that keeps all. They share \
the cores with the agent.
The table has the medians of {ROUNDS} rounds of {SECONDS} s.

| | one core | two cores | ratio |
|---|--:|--:|--:|
| lookups per second | {one:,.0f} | {two:,.0f} | {two / one:.2f} |
"""


def rate_of(server: Server) -> float:
    began = time.monotonic()

    def look_up(client: Client) -> int:
        count = 0
        while time.monotonic() < began + SECONDS:
            client.get(f"{WEB}&filter=Service.Port!={next(NUMBERS)}")
            count += 1
        return count

    with ThreadPoolExecutor(CLIENTS) as pool:
        answers = sum(pool.map(look_up, [Client(server) for _ in range(CLIENTS)]))
    return answers / (time.monotonic() - began)
