"""Measures the memory of an instance: `catalog.py [INSTANCES]`."""

import socket
import struct
import sys
from concurrent.futures import ThreadPoolExecutor
from copy import copy
from http.client import HTTPConnection

from systems import Agent, cluster

from tests.harness import usage, wait

INSTANCES = 100_000
PER_SERVICE = 10
CLIENTS = 8  # they share the flushes of the disk


def instance(number: int) -> object:
    name = f"service-{number // PER_SERVICE}"
    return {
        "Name": name,
        "ID": f"{name}-{number}",
        "Address": f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}",
        "Port": 8080,
        "Tags": ["http", "production"],
        "Meta": {"version": str(1 + number % 2)},
        "Check": {"TTL": "10h", "Status": "passing"},
    }


def register(agent: Agent, numbers: range) -> None:
    client = copy(agent)
    client.connection = HTTPConnection("127.0.0.1", agent.http, timeout=60)
    for number in numbers:
        client.put("/v1/agent/service/register", instance(number))
    client.connection.close()


def look_up(agent: Agent, name: str) -> None:
    """Asks for a service in each way, and expects all its instances."""
    for path in [f"/v1/health/service/{name}?passing", f"/v1/catalog/service/{name}"]:
        wait(f"{path} is complete", lambda path=path: len(agent.get(path)) == PER_SERVICE)
    labels = bytes([len(name)]) + name.encode() + b"\7service\6consul\0"
    question = labels + struct.pack(">HH", 33, 1)
    edns = b"\0" + struct.pack(">HHIH", 41, 4096, 0, 0)
    with socket.socket(type=socket.SOCK_DGRAM) as resolver:
        resolver.settimeout(10)
        resolver.connect(("127.0.0.1", agent.dns))
        resolver.send(struct.pack(">6H", 1, 0x100, 1, 0, 0, 1) + question + edns)
        if (records := struct.unpack(">4H", resolver.recv(8))[3]) != PER_SERVICE:
            raise SystemExit(f"FAILED: {name} has {records} SRV records, not {PER_SERVICE}")


def measure(count: int, disk: bool) -> list[float]:
    """The bytes of an instance on the agent that has registered it, and on another one."""
    with cluster("Tidings", 2, disk) as agents, ThreadPoolExecutor(CLIENTS) as pool:
        empty = [usage.memory_bytes(agent.pid, "Rss") for agent in agents]
        shares = [range(first, count, CLIENTS) for first in range(CLIENTS)]
        list(pool.map(register, [agents[0]] * CLIENTS, shares))
        for agent in agents:
            for service in range(count // PER_SERVICE):
                look_up(agent, f"service-{service}")
        full = [usage.memory_bytes(agent.pid, "Rss") for agent in agents]
    return [(after - before) / count for before, after in zip(empty, full, strict=True)]


def main() -> None:
    count = int(sys.argv[1]) if sys.argv[1:] else INSTANCES
    print(f"""
## Memory of the catalog

One of two agents registers {count:,} instances, {PER_SERVICE} for each service. Each has an
address, two tags, one key of meta and a TTL check. Then both agents answer a health lookup, a
catalog lookup and a DNS query for every service. The table has the growth of their resident memory,
anonymous and file-backed, for each instance.

| | on its own agent | on the other |
|---|--:|--:|""")
    for what, disk in [("without a data directory", False), ("with a data directory", True)]:
        own, other = measure(count, disk)
        print(f"| {what} | {own / 1000:.2f} kB | {other / 1000:.2f} kB |", flush=True)


if __name__ == "__main__":
    main()
