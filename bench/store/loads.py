"""Runs load.rs or valkey-benchmark, and reads what the servers have used."""

import json
import re
import resource
import subprocess
import threading
from collections.abc import Callable, Sequence
from statistics import mean
from typing import NamedTuple

from voters import Server

from tests.harness import CHECKOUT, peers, usage

CLIENTS = 50
LOAD = str(CHECKOUT / "target/bench-store")
GRACE_SECONDS = 60  # for the last replies, and for reading back


class Load(NamedTuple):
    mode: str
    addresses: list[str]
    servers: Sequence[Server]
    option: str = ""
    clients: int = CLIENTS


class Result(NamedTuple):
    answers: int
    seconds: float
    waits: list[float]  # the seconds of each request, in the modes that time them
    errors: int
    misses: int
    wrong: int
    # Seconds of CPU time in the measured phase.
    servers_cpu: float
    client_cpu: float

    @property
    def rate(self) -> float:
        return self.answers / self.seconds

    @property
    def longest(self) -> float:
        return max(self.waits)

    def wait_ms(self, percentile: int) -> float:
        return sorted(self.waits)[len(self.waits) * percentile // 100] * 1000

    @property
    def faults(self) -> int:
        return self.errors + self.misses + self.wrong


def run(load: Load, keys: int, seconds: int, meanwhile: Callable[[], None] | None = None) -> Result:
    if load.mode == "benchmark":
        return read_with_benchmark(load, keys, seconds)
    clients = 12 if load.mode == "fill" else load.clients
    command = [LOAD, load.mode, *map(str, (clients, keys, seconds)), ",".join(load.addresses)]
    before = sum(usage.cpu_seconds(server.pid) for server in load.servers)
    with subprocess.Popen([*command, load.option], stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        limit = threading.Timer(seconds + GRACE_SECONDS, process.kill)
        limit.start()
        try:
            if meanwhile:
                meanwhile()
            process.stdout.readline()
            servers = sum(usage.cpu_seconds(server.pid) for server in load.servers) - before
            client = usage.cpu_seconds(process.pid)
            counts = process.stdout.read()
        except BaseException:
            process.kill()
            raise
        finally:
            limit.cancel()
    if process.returncode:
        raise SystemExit(f"FAILED: {' '.join(command)} has ended with {process.returncode}")
    result = Result(**json.loads(counts), servers_cpu=servers, client_cpu=client)
    if not result.answers:
        raise SystemExit(f"FAILED: no request has succeeded: {result}")
    return result


def valkey_tool(program: str, address: str, words: str) -> str:
    host, port = address.split(":")
    command = [str(peers.path(program)), "-h", host, "-p", port, *words.split()]
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=GRACE_SECONDS, check=False
    )
    if done.returncode:
        raise SystemExit(f"FAILED: {' '.join(command)}: {done.stderr}")
    return done.stdout


def fill_for_benchmark(address: str, keys: int) -> None:
    valkey_tool(
        "valkey-benchmark", address, f"-t set -P 16 -d 100 -r {keys} -n {keys} --sequential"
    )


def read_with_benchmark(load: Load, keys: int, seconds: int) -> Result:
    """The option of the load is the length of its pipelines."""

    def counters() -> tuple[float, float, float]:
        info = valkey_tool("valkey-cli", load.addresses[0], "INFO stats")
        return (
            int(re.findall(r"keyspace_misses:(\d+)", info)[0]),
            sum(usage.cpu_seconds(server.pid) for server in load.servers),
            sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]),
        )

    before = counters()
    words = f"-t get -P {load.option} -c {CLIENTS} -r {keys} --duration {seconds}"
    text = valkey_tool("valkey-benchmark", load.addresses[0], words)
    misses, servers, client = (new - old for new, old in zip(counters(), before, strict=True))
    answers, took = re.findall(r"(\d+) requests completed in ([\d.]+) seconds", text)[0]
    return Result(int(answers), float(took), [], 0, int(misses), 0, servers, client)


def rss_megabytes(servers: Sequence[Server]) -> float:
    """The mean of the servers."""
    return mean(usage.memory_bytes(server.pid, "Rss") for server in servers) / 1e6
