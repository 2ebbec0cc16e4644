"""What many watchers of strong keys do to the Raft leader, and to a bystander at their agent."""

import base64
import multiprocessing
import resource
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.client import HTTPException
from multiprocessing.connection import Connection
from statistics import median
from typing import NamedTuple

from bystander import Bystander
from contenders import Client, Refused, Server, tidings, tidings_beside

from tests.harness import usage

WATCHERS = 1000
KEYS = 3000
VALUE_BYTES = 200
CHANGES = 3
PREFIX = "locks/d/"


class Case(NamedTuple):
    title: str
    # Those that do not vote. Without any, the watchers are at the leader.
    agents: int
    query: str = "recurse"


CASES = [
    Case("at an agent that does not vote", agents=1),
    Case("the same with `?keys`", agents=1, query="keys"),
    Case("spread over 10 such agents", agents=10),
    Case("at the leader", agents=0),
]


def table(harmful: list[str]) -> str:
    """Adds the cases in which a client has lost something to `harmful`."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    rows = [measure(case, harmful) for case in CASES]

    return f"""## {WATCHERS:,} watchers of {KEYS:,} strong keys

Blocking queries wait for a prefix whose values have {VALUE_BYTES} bytes, and which then gets one \
more key, {CHANGES} times. The bystander is at the first agent of the watchers.
CPU times are for one change, and include the bystander's requests. \
`make bench-fairness ONLY=strong` prints this table.

| the watchers are | the bystander waits, ms | all are answered after, ms \
| more memory at the leader, MB | at the agent | CPU time of the leader, ms | of the agent |
|---|{"--:|" * 6}
{"".join(rows)}"""


def measure(case: Case, harmful: list[str]) -> str:
    with ExitStack() as stack:
        leader = tidings(stack)
        fill(leader)
        agents = [tidings_beside(leader, f"a{number}") for number in range(case.agents)] or [leader]
        bystander = Bystander(agents[0])

        both = [leader, agents[0]]
        for server in both:
            server.forget_peak()
        memory = {server: server.memory_bytes("VmRSS") for server in both}
        cpu = {server: usage.cpu_seconds(server.pid) for server in both}

        forking = multiprocessing.get_context("fork")
        inbox, report = forking.Pipe(duplex=False)
        watching = forking.Process(target=watch, args=(leader, agents, case.query, report))
        watching.start()
        report.close()
        experience = bystander.stand_by(lambda: not inbox.poll())
        watching.join()

        grown = [max(0, server.memory_bytes("VmHWM") - memory[server]) / 1e6 for server in both]
        used = [(usage.cpu_seconds(server.pid) - cpu[server]) / CHANGES * 1e3 for server in both]

    seconds, failures = inbox.recv()
    if failures or experience.losses:
        harmful.append(f"watchers {case.title}")

    answered = f"{seconds * 1e3:,.0f}" + (f"; {failures:,} failed" if failures else "")
    figures = " | ".join(f"{figure:,.0f}" for figure in grown + used)
    row = f"| {case.title} | {experience.cell()} | {answered} | {figures} |\n"
    print(row, end="", file=sys.stderr)
    return row


def fill(leader: Server) -> None:
    value = base64.b64encode(bytes(VALUE_BYTES)).decode()
    steps = [{"KV": {"Verb": "set", "Key": f"{PREFIX}{at}", "Value": value}} for at in range(KEYS)]
    for first in range(0, KEYS, 64):
        Client(leader).put("/v1/txn", steps[first : first + 64])


def watch(leader: Server, agents: list[Server], query: str, report: Connection) -> None:
    """Runs in a process of its own, so that the bystander never waits for this interpreter."""
    path = f"/v1/kv/{PREFIX}?{query}"
    writer = Client(leader)
    watchers = [Client(agents[number % len(agents)]) for number in range(WATCHERS)]
    times = []
    failures = 0

    with ThreadPoolExecutor(WATCHERS) as pool:
        for change in range(CHANGES):
            key = f"{PREFIX}new-{change}"
            writer.get(path)
            for watcher in watchers:
                watcher.send("GET", f"{path}&index={writer.index}")
            answers = [pool.submit(receives, watcher, key) for watcher in watchers]
            time.sleep(0.5)

            began = time.monotonic()
            writer.put(f"/v1/kv/{key}", b"1")
            failures += sum(not answer.result() for answer in answers)
            times.append(time.monotonic() - began)

    report.send((median(times), failures))


def receives(watcher: Client, last_key: str) -> bool:
    try:
        return last_key.encode() in watcher.receive()[-500:]
    except (OSError, HTTPException, Refused):
        watcher.web.close()
        return False
