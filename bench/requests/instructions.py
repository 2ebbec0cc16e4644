"""Counts the instructions that an agent spends on a request, and while it is idle.

Callgrind counts the thread of the port for a request, and all threads for an idle second.
Each figure is the lowest of its rounds, and varies by up to 3 % between runs. It includes the
counting for the metrics. It leaves out the kernel, in which Valgrind reads the clock.
With a second binary, this fails if a request takes over 3 % more than with that one.
"""

import argparse
import http.client
import re
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from auxv import refuse_prctl_for_auxv

from tests.harness import LONG_PATIENCE, TIDINGS, Agent, call, free_port, require, wait, wait_long
from tests.harness.isolation import isolated

# Sends requests, checks their answers, and returns their number.
Load = Callable[[], int]

ROUNDS = 8
CALLS = 200
IDLE_SECONDS = 30
IDLE = "an idle second"
GROWTH_MAX = 0.03
INSTANCES = 3
VALUE = b"v" * 100


class CountedAgent:
    """A lone agent under Callgrind, with a service, a key in gossip, and one in its store."""

    def __init__(self, binary: Path) -> None:
        self.redis = f"127.0.0.1:{free_port()}"
        wrapper = ["valgrind", "--tool=callgrind", "--separate-threads=yes", "--vgdb-prefix=vgdb"]
        flags = ["--voter", "--store", "--redis", self.redis]
        self.agent = Agent("a", None, flags, binary, wrapper=wrapper, profile="lan")
        self.agent.launch().wait_until_ready(LONG_PATIENCE)

        self.agent.run("consensus init a")
        wait_long("a ring", lambda: self.agent.attempt("ring commit --copies 1").returncode == 0)
        write = f"store put key {VALUE.decode()}"
        wait_long("the store answers", lambda: self.agent.attempt(write).returncode == 0)

        self.agent.run(f"kv put key {VALUE.decode()}")
        for number in range(1, INSTANCES + 1):
            service = {"Name": "web", "ID": f"web-{number}", "Address": f"10.0.0.{number}"}
            self.agent.put("/v1/agent/service/register", {**service, "Port": 80})

    def take_counts(self) -> list[int]:
        """The instructions of each thread since the last call."""
        pid = self.agent.process.process.pid
        command = ["vgdb", "--vgdb-prefix=vgdb", f"--pid={pid}", "dump"]
        call(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

        counts: list[int] = []
        for dump in Path().glob(f"callgrind.out.{pid}.*"):
            counts += map(int, re.findall(r"^totals: (\d+)", dump.read_text(), re.MULTILINE))
            dump.unlink()
        return counts

    def per_request(self, load: Load) -> float:
        """Of the busiest thread, in the round that timers have disturbed least."""
        self.take_counts()
        rounds = []
        for _ in range(ROUNDS):
            requests = 0
            for _ in range(CALLS):
                # A request that arrives earlier spares the agent a turn of its event loop.
                wait("the agent sleeps", self.is_asleep, pause=0.0002)
                requests += load()
            rounds.append(max(self.take_counts()) / requests)
        return min(rounds)

    def is_asleep(self) -> bool:
        threads = Path(f"/proc/{self.agent.process.process.pid}/task")
        try:
            return not any(") R " in file.read_text() for file in threads.glob("*/stat"))
        except (FileNotFoundError, ProcessLookupError):
            return False  # a thread has just ended


def connect(addr: str, kind: socket.SocketKind) -> socket.socket:
    host, port = addr.split(":")
    connection = socket.socket(type=kind)
    connection.settimeout(LONG_PATIENCE)
    connection.connect((host, int(port)))
    return connection


def http_get(addr: str, path: str, expected: bytes) -> Load:
    connection = http.client.HTTPConnection(addr, timeout=LONG_PATIENCE)

    def load() -> int:
        connection.request("GET", path)
        answer = connection.getresponse()
        require(answer.status == 200 and expected in answer.read(), f"the answer to {path}")
        return 1

    return load


def dns_lookup(addr: str) -> Load:
    connection = connect(addr, socket.SOCK_DGRAM)
    query = struct.pack(">6H", 1, 0, 1, 0, 0, 0) + b"\3web\7service\6consul\0\0\1\0\1"

    def load() -> int:
        connection.send(query)
        require(connection.recv(512)[7] == INSTANCES, "a record for each instance")
        return 1

    return load


def redis_get(addr: str, depth: int) -> Load:
    connection = connect(addr, socket.SOCK_STREAM)
    replies = connection.makefile("rb")
    expected = b"$%d\r\n%s\r\n" % (len(VALUE), VALUE) * depth

    def load() -> int:
        connection.sendall(b"*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n" * depth)
        require(replies.read(len(expected)) == expected, "the replies to GET")
        return depth

    return load


def measure(binary: Path) -> dict[str, float]:
    counted = CountedAgent(binary)
    agent = counted.agent
    loads = {
        "HTTP lookup": http_get(agent.http, "/v1/health/service/web?passing", b"web-1"),
        "HTTP `GET` of a key": http_get(agent.http, "/v1/kv/key", b'"key"'),
        "DNS lookup": dns_lookup(agent.dns),
        "Redis `GET`": redis_get(counted.redis, 1),
        "Redis `GET`, 16 at a time": redis_get(counted.redis, 16),
    }
    for load in loads.values():
        load()

    time.sleep(IDLE_SECONDS / 3)  # the work of the start has to end first
    counted.take_counts()
    began = time.monotonic()
    time.sleep(IDLE_SECONDS)
    idle_rate = sum(counted.take_counts()) / (time.monotonic() - began)

    figures = {name: counted.per_request(load) for name, load in loads.items()}
    agent.kill()
    return {**figures, IDLE: idle_rate}


def report(other: Path | None) -> None:
    refuse_prctl_for_auxv()
    ours = measure(TIDINGS)
    if not other:
        print("| | instructions |\n|---|--:|")
        print(*(f"| {name} | {count:,.0f} |" for name, count in ours.items()), sep="\n")
        return

    theirs = measure(other)
    growth = {name: ours[name] / theirs[name] - 1 for name in ours}
    print(f"| instructions | {other.name} | {TIDINGS.name} | change |\n|---|--:|--:|--:|")
    for name, count in ours.items():
        print(f"| {name} | {theirs[name]:,.0f} | {count:,.0f} | {growth[name]:+.1%} |")

    # Timers have random phases, so the idle figure varies by more than the limit.
    missed = [name for name in ours if name != IDLE and growth[name] > GROWTH_MAX]
    require(not missed, f"at most {GROWTH_MAX:.0%} more instructions: {missed}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("other", nargs="?", type=Path, help="the binary to compare with")
    sys.exit(isolated("bench-requests", partial(report, parser.parse_args().other)))
