"""Measures how many lookups per second three agents answer, beside three servers of Consul."""

import base64
import json
import re
import socket
import statistics
import struct
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import quote

from systems import Agent, cluster

from tests.harness import peers, real_consul, wait

INSTANCES = 21
MANY_INSTANCES = 1500
CONNECTIONS = 32
ROUNDS = 3
SECONDS = 2
LOOKUP = "/v1/health/service/web?passing&stale"
VALUE = "x" * 100
ALL = frozenset(f"web-{number}" for number in range(INSTANCES))
# Instance 1 is on the second agent, so its changes must travel to the first, which is asked.
CHANGING = "web-1"

Load = tuple[int, float]  # verified answers, and the seconds that they took


def lookups(agents: list[Agent]) -> Load:
    return wrk(agents[0].http, LOOKUP, ids, {ALL})


def keys(agents: list[Agent]) -> Load:
    def value(entries: Any) -> object:
        return json.loads(base64.b64decode(entries[0]["Value"]))

    return wrk(agents[0].http, "/v1/kv/app/setting?stale", value, {VALUE})


def filtered(agents: list[Agent]) -> Load:
    expression = quote('Service.Meta.version == "2" and "http" in Service.Tags')
    odd = frozenset(f"web-{number}" for number in range(1, INSTANCES, 2))
    return wrk(agents[0].http, f"{LOOKUP}&filter={expression}", ids, {odd})


def changing(agents: list[Agent]) -> Load:
    stop = threading.Event()

    def change() -> None:
        begin, changes = time.monotonic(), 0
        while not stop.wait(begin + changes / 10 - time.monotonic()):
            agents[1].put(f"/v1/agent/check/{['fail', 'pass'][changes % 2]}/service:{CHANGING}")
            changes += 1
        agents[1].put(f"/v1/agent/check/pass/service:{CHANGING}")
        agents[1].connection.close()

    with ThreadPoolExecutor(1) as pool:
        changer = pool.submit(change)
        try:
            load = wrk(agents[0].http, LOOKUP, ids, {ALL, ALL - {CHANGING}})
        finally:
            stop.set()
        changer.result()
    wait_for_instances(agents)
    return load


def dns(agents: list[Agent]) -> Load:
    # An authoritative reply without error or truncation, with one record for each instance.
    return resolve(agents, b"web", re.escape(struct.pack(">4H", 1, 0x8500, 1, INSTANCES)))


def dns_of_many(agents: list[Agent]) -> Load:
    # At least 32 records. Only Tidings marks the reply as truncated.
    return resolve(agents, b"big", b"\0\1[\x85\x87]\0\0\1\0[\x20-\xff]")


def resolve(agents: list[Agent], service: bytes, expected: bytes) -> Load:
    """Keeps as many SRV queries in flight as wrk has connections."""
    question = bytes([len(service)]) + service + b"\7service\6consul\0" + struct.pack(">HH", 33, 1)
    edns = b"\0" + struct.pack(">HHIH", 41, 4096, 0, 0)
    query = struct.pack(">6H", 1, 0x100, 1, 0, 0, 1) + question + edns
    is_expected = re.compile(expected).match
    with socket.socket(type=socket.SOCK_DGRAM) as resolver:
        # Unlike settimeout, this costs no system call for each query.
        resolver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 10, 0))
        resolver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        resolver.connect(("127.0.0.1", agents[0].dns))
        begin, sent, answers = time.monotonic(), CONNECTIONS, 0
        for _ in range(CONNECTIONS):
            resolver.send(query)
        while answers < sent:
            if not is_expected(head := resolver.recv(8)):
                raise SystemExit(f"FAILED: a DNS reply begins {head!r}, not {expected!r}")
            answers += 1
            if time.monotonic() - begin < SECONDS:
                resolver.send(query)
                sent += 1
        return answers, time.monotonic() - begin


WORKLOADS: list[tuple[str, Callable[[list[Agent]], Load]]] = [
    (f"lookups of {INSTANCES} instances", lookups),
    (f"reads of a key with {len(VALUE)} bytes", keys),
    (f"DNS: SRV records of {INSTANCES} instances", dns),
    (f"DNS: 4 kB of SRV records of {MANY_INSTANCES:,} instances", dns_of_many),
    (f"lookups with a filter that keeps {INSTANCES // 2}", filtered),
    ("lookups while health changes ten times a second", changing),
]


def wrk(port: int, path: str, meaning: Callable[[Any], object], expected: set[Any]) -> Load:
    """Each answer must mean one of the expected things, and each of these must occur."""
    command = [*peers.command("wrk"), "-t1", f"-c{CONNECTIONS}", f"-d{SECONDS}s"]
    command += ["--timeout", "10s"]
    script = Path(__file__).with_name("answers.lua")
    command += ["-s", str(script), f"http://127.0.0.1:{port}{path}"]
    output = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    bodies = re.findall(r"^answer (.*)", output, re.MULTILINE)
    seen = {body if body.startswith("status") else meaning(json.loads(body)) for body in bodies}
    requests, microseconds, failed = map(int, output.split()[-3:])
    if failed or seen != expected:
        raise SystemExit(f"FAILED: {path}: {failed} errors, and answers {seen}, not {expected}")
    return requests, microseconds / 1e6


def ids(entries: Any) -> object:
    return frozenset(entry["Service"]["ID"] for entry in entries)


def fill(agents: list[Agent]) -> None:
    for number in range(INSTANCES):
        service = {
            "Name": "web",
            "ID": f"web-{number}",
            "Address": f"10.0.0.{number + 1}",
            "Port": 8080,
            "Tags": ["http", "production"],
            "Meta": {"version": str(1 + number % 2)},
            "Check": {"TTL": "1h", "Status": "passing"},
        }
        agents[number % len(agents)].put("/v1/agent/service/register", service)
    for number in range(MANY_INSTANCES):
        big = {"ID": f"big-{number}", "Service": "big", "Port": 1 + number}
        node = {"Node": f"host-{number // 10}", "Address": f"10.1.0.{1 + number // 10}"}
        agents[0].put("/v1/catalog/register", {**node, "Service": big})
    agents[0].put("/v1/kv/app/setting", VALUE)
    wait("the key is readable", lambda: agents[0].get("/v1/kv/app/setting?stale"))
    wait_for_instances(agents)


def wait_for_instances(agents: list[Agent]) -> None:
    for agent in agents:
        wait("all instances pass", lambda agent=agent: ids(agent.get(LOOKUP)) == ALL)


def measure(workload: Callable[[list[Agent]], Load], agents: list[Agent]) -> tuple[float, float]:
    """Answers per second, and the CPU microseconds of all three agents for each answer."""
    before = sum(agent.cpu_seconds() for agent in agents)
    answers, seconds = workload(agents)
    cpu = sum(agent.cpu_seconds() for agent in agents) - before
    return answers / seconds, cpu / answers * 1e6


def main() -> None:
    peers.install(["consul", "wrk"])
    print(f"""
## Rates, beside Consul

Three agents and three servers of Consul {real_consul.VERSION} have the same data. One thread of
`wrk` asks one of them over {CONNECTIONS} connections, with `?stale`, and every answer is verified.
For DNS, a script keeps {CONNECTIONS} queries in flight, and verifies the header of each reply. The
client shares the cores with the agents. The systems take turns for {ROUNDS} rounds of {SECONDS} s.
The table has the medians, their ratio, and the range of the ratios of single rounds.
CPU time is that of all three agents.

| per second | Tidings | Consul {real_consul.VERSION} | ratio | CPU per answer: Tidings | Consul |
|---|--:|--:|--:|--:|--:|""")
    with cluster("Tidings", 3) as tidings, cluster("Consul", 3) as consul:
        fill(tidings)
        fill(consul)
        for name, workload in WORKLOADS:
            rounds = [measure(workload, tidings) + measure(workload, consul) for _ in range(ROUNDS)]
            ours, our_cpu, theirs, their_cpu = map(statistics.median, zip(*rounds, strict=True))
            ratios = sorted(one[0] / one[2] for one in rounds)
            ratio = ours / theirs
            print(
                f"| {name} | {ours:,.0f} | {theirs:,.0f} "
                f"| {ratio:.1f} ({ratios[0]:.1f}–{ratios[-1]:.1f}) "
                f"| {our_cpu:.1f} µs | {their_cpu:.0f} µs |",
                flush=True,
            )


if __name__ == "__main__":
    main()
