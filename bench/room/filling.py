"""Fills three agents with keys under a cap on their memory, and times services meanwhile."""

import argparse
import datetime
import itertools
import os
import re
import socket
import statistics
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from tests.harness import CHECKOUT, Agent, Cluster, Failed, isolation, request, require, wait

MIB = 1 << 20
CAP = int(os.environ.get("CAP_MIB", "512")) * MIB
CONNECTIONS = 64
SECONDS_WHILE_FULL = 10
SECONDS_MAX = 400
SIZES = [10, 850, 100_000]
ANSWER_HEAD = re.compile(rb"content-length: (\d+).*?\r\n\r\n", re.IGNORECASE | re.DOTALL)

INTRODUCTION = f"""# Services beside a writer that fills the keys

Three unsigned agents with data directories and the profile `lan` each run under \
`prlimit --data={CAP}`, so an allocation beyond {CAP // MIB} MiB ends the process.
One client writes new keys with random values at the first agent as fast as it can, on \
{CONNECTIONS} connections, until the agent has refused them for {SECONDS_WHILE_FULL} s.
Meanwhile another client registers services at the same agent, fails their checks, and polls the \
other two agents until both show that.
Then the second agent is killed, and must start again under its cap.

Memory is in MiB. *Calculated* is what the second agent shows for the keyspace, and *measured* is \
the growth of its anonymous resident memory.
A peak is the highest resident memory of any agent, including its program.
[The limits](../internals/protocol/state.md#memory) explain where writes stop.

Measured by `make bench-room` on {datetime.datetime.now(datetime.UTC).date()}, on \
{os.cpu_count()} cores that the agents and the clients share.

| bytes of a value | keys accepted | full after, s | registrations | refused | health change, \
median ms | slowest, ms | calculated | measured | peak | peak of the restart |
|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|"""


class Flood:
    def __init__(self, agent: Agent, size: int) -> None:
        self.agent = agent
        self.size = size
        self.numbers = itertools.count()
        self.began = time.monotonic()
        self.full_after: float | None = None
        self.stopped = threading.Event()

    def is_over(self) -> bool:
        end = self.full_after + SECONDS_WHILE_FULL if self.full_after else SECONDS_MAX
        return self.stopped.is_set() or time.monotonic() - self.began > end

    def write(self) -> int:
        """Keeps a write under way on each connection. Returns the number of accepted keys."""
        host, port = self.agent.http.split(":")
        accepted = 0
        with ExitStack() as stack:
            stack.callback(self.stopped.set)
            sockets = [socket.create_connection((host, int(port)), 60) for _ in range(CONNECTIONS)]
            for connection in sockets:
                stack.enter_context(connection).sendall(self.next_write())

            for connection in itertools.cycle(sockets):
                accepted += self.is_accepted(read_answer(connection))
                if self.is_over():
                    break
                connection.sendall(self.next_write())
        return accepted

    def next_write(self) -> bytes:
        head = f"PUT /v1/kv/load/{next(self.numbers)} HTTP/1.1\r\nHost: {self.agent.http}\r\n"
        return f"{head}Content-Length: {self.size}\r\n\r\n".encode() + os.urandom(self.size)

    def is_accepted(self, answer: bytes) -> bool:
        status = int(answer.split(maxsplit=2)[1])
        if b"limit of" in answer:
            self.full_after = self.full_after or time.monotonic() - self.began
        else:
            require(status in (200, 429), f"a write was answered with {answer!r}")
        return status == 200


def read_answer(connection: socket.socket) -> bytes:
    answer = b""
    while part := connection.recv(4096):
        answer += part
        head = ANSWER_HEAD.search(answer)
        if head and len(answer) - head.end() >= int(head[1]):
            return answer
    raise Failed("the agent has closed a connection of the writer")


def memory_mib(agent: Agent, field: str) -> float:
    require(agent.is_running(), f"agent {agent.name} has died: {agent.process.last_line()}")
    words = Path(f"/proc/{agent.process.process.pid}/status").read_text().split()
    return int(words[words.index(f"{field}:") + 1]) / 1024


def register(owner: Agent, name: str) -> bool:
    service = {"Name": name, "Check": {"TTL": "1h", "Status": "passing"}}
    status, text = request(owner.http, "PUT", "/v1/agent/service/register", service)
    if status != 200:
        print(f"{name}: {status} {text}", file=sys.stderr)
    return bool(status == 200)


def time_health_change(owner: Agent, readers: list[Agent], name: str) -> float:
    """In milliseconds."""
    began = time.monotonic()
    status, text = request(owner.http, "PUT", f"/v1/agent/check/fail/service:{name}")
    require(status == 200 or "keeps trying" in text, f"{name}: {status} {text}")

    for reader in readers:
        while '"critical"' not in reader.send("GET", f"/v1/health/checks/{name}"):
            require(time.monotonic() - began < 60, f"{name} does not fail at {reader.name}")
            time.sleep(0.005)
    return (time.monotonic() - began) * 1000


def measure(cluster: Cluster, size: int) -> str:
    for name in "abc":
        wrapper = ["prlimit", f"--data={CAP}"]
        cluster.agents[name] = Agent(name, cluster.agents.get("a"), wrapper=wrapper, profile="lan")
        cluster.agents[name].start()
    first, second, third = cluster.agents.values()
    idle = memory_mib(second, "RssAnon")

    flood = Flood(first, size)
    refused = 0
    delays: list[float] = []
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(flood.write)
        try:
            while not flood.is_over():
                name = f"web{len(delays)}"
                refused += not register(first, name)
                delays.append(time_health_change(first, [second, third], name))
                time.sleep(0.25)
        finally:
            flood.stopped.set()
        keys = writer.result()
    require(flood.full_after is not None, f"no write was refused within {SECONDS_MAX} s")

    def usage(agent: Agent, field: str) -> int:
        return int(agent.ask("GET", "/v1/tidings/status")["usage"]["kv"][field])

    def has_all() -> bool:
        return usage(second, "bytes") == usage(first, "bytes")

    wait("the second agent has all keys", has_all, seconds=SECONDS_MAX)
    require("memory_low" in second.send("GET", "/v1/tidings/verdict"), "nothing warns")
    calculated = usage(second, "memory_bytes") / MIB
    measured = memory_mib(second, "RssAnon") - idle
    peak = max(memory_mib(agent, "VmHWM") for agent in cluster.agents.values())

    second.kill()
    second.launch().wait_until_ready(SECONDS_MAX)
    wait("the restarted agent has all keys", has_all, seconds=SECONDS_MAX)

    times = [flood.full_after, len(delays), refused, statistics.median(delays), max(delays)]
    memory = [calculated, measured, peak, memory_mib(second, "VmHWM")]
    return f"| {' | '.join(f'{cell:,.0f}' for cell in [size, keys, *times, *memory])} |"


def run(sizes: list[int], page: Path | None) -> None:
    lines = [INTRODUCTION]
    print(INTRODUCTION)
    for size in sizes:
        with Cluster() as cluster:
            lines.append(measure(cluster, size))
        print(lines[-1])

    if page:
        page.write_text("\n".join(lines) + "\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sizes", nargs="*", type=int, default=SIZES, help="bytes of a value")
    parser.add_argument("--page", type=CHECKOUT.joinpath)
    options = parser.parse_args()
    sys.exit(isolation.isolated("room", lambda: run(options.sizes, options.page), on_disk=True))


if __name__ == "__main__":
    main()
