"""Runs load.rs, and reads what the servers have used."""

import json
import subprocess
import threading
from collections.abc import Callable, Sequence
from statistics import mean
from typing import NamedTuple

from voters import Server

from tests.harness import CHECKOUT, usage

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


def rss_megabytes(servers: Sequence[Server]) -> float:
    """The mean of the servers."""
    return mean(usage.memory_bytes(server.pid, "Rss") for server in servers) / 1e6
