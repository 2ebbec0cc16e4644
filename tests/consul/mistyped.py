"""Registrations with one mistyped or misspelt field get Consul's verdict, or a listed difference.

Traefik goes on following a service beside all those that the agent has accepted.
"""

import http.server
import json
import random
import re
import threading
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.harness import Agent, Process, free_port, real_consul, request, require, wait

from .clients import Backend, Traefik

ROUNDS, CASES = 5, 400
VALUES = ["7", "true", "x", "", 7, 1.5, True, None, [], ["x"], [7], {}, {"k": "v"}, {"k": 7}]
# The rows of docs/reference/consul.md, with what only Tidings accepts, and what only it refuses.
LENIENT = {
    "Lenient registration: empty": r'=(""|null|\[]|{})$',
    "Lenient registration: text": r'\.(Port|Passing|Warning)="7"|(Override|Verify)="true"',
    "Lenient registration: metadata and headers": r"Meta\b|Check\.Header",
}
STRICT = {
    "Unknown fields": r'=misspelt|(Connect|Proxy|Definition|Gateway)={"k"',
    "Invalid values": r"\.(HTTP|Interval|Timeout|Status)=|Meta\.k=null",
}


def registrations(name: str) -> dict[str, Any]:
    probe: dict[str, Any] = {"HTTP": "http://127.0.0.1:1/", "Header": {"A": ["b"]}, "Method": "GET"}
    probe |= {"Interval": "1h", "Timeout": "1s", "TLSSkipVerify": True}
    service = {"ID": name, "Tags": ["t"], "Port": 80, "Address": "192.0.2.1", "Meta": {"k": "v"}}
    service |= {"Weights": {"Passing": 2, "Warning": 1}, "EnableTagOverride": True}
    service["TaggedAddresses"] = {"lan": {"Address": "192.0.2.2", "Port": 81}}
    upstream = {"DestinationName": "db", "LocalBindPort": 1, "MeshGateway": {"Mode": "local"}}
    proxy = {"DestinationServiceName": "other", "LocalServicePort": 1, "Upstreams": [upstream]}
    native: dict[str, Any] = {"Connect": {"Native": True}}
    kind = random.choice([native, {"Kind": "connect-proxy", "Proxy": proxy}])
    check = {"Name": "c", "Status": "passing", "Notes": "n"}
    return {
        "agent/service/register": {"Name": name, **service, **kind, "Check": check | probe},
        "catalog/register": {
            "Node": name,
            "Address": "192.0.2.3",
            "NodeMeta": {"k": "v"},
            "Service": {"Service": name, **service, **kind},
            "Check": check | {"ServiceID": name, "Definition": probe},
        },
    }


def fields(value: Any, path: str = "") -> Iterator[tuple[str, dict[str, Any], str]]:
    for item in value if isinstance(value, list) else []:
        yield from fields(item, path)
    for name in value if isinstance(value, dict) else []:
        yield f"{path}.{name}", value, name
        yield from fields(value[name], f"{path}.{name}")


def verdict(address: str, route: str, body: object) -> bool:
    return bool(request(address, "PUT", f"/v1/{route}", json.dumps(body))[0] == 200)


def compare(consul: str, agent: Agent, name: str) -> str:
    """Returns the kind of the outcome."""
    route, body = random.choice(list(registrations(name).items()))
    path, parent, field = random.choice(list(fields(body)))
    is_misspelt = random.random() < 0.2
    if is_misspelt:
        parent[f"{field}x"] = parent.pop(field)
    else:
        parent[field] = random.choice(VALUES)

    theirs, ours = verdict(consul, route, body), verdict(agent.http, route, body)
    if theirs == ours:
        return "both accept" if ours else "both refuse"
    case = f"{path}={'misspelt' if is_misspelt else json.dumps(parent[field])}"
    for row, pattern in (LENIENT if ours else STRICT).items():
        if re.search(pattern, case):
            return row
    return f"UNLISTED: {route} {case}: accepted: {ours}"


def start_consul() -> str:
    port = free_port()
    ports = {"http": port, "dns": -1, "serf_wan": -1, "serf_lan": free_port()}
    settings = {"server": True, "bootstrap": True, "bind_addr": "127.0.0.1"}
    process = Process("consul", real_consul.command(Path.cwd(), settings | {"ports": ports}))
    wait("Consul listens", lambda: "Consul agent running" in process.log.read_text())
    address = f"127.0.0.1:{port}"
    wait("Consul has a leader", lambda: verdict(address, "kv/ready", 1))
    return address


def main() -> None:
    random.seed(1)
    backend = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Backend)
    threading.Thread(target=backend.serve_forever, daemon=True).start()
    consul, agent = start_consul(), Agent("a").start()
    traefik = Traefik(agent)

    outcomes = Counter[str]()
    for turn in range(ROUNDS):
        outcomes.update(compare(consul, agent, f"s{turn}-{case}") for case in range(CASES))
        agent.put("/v1/agent/service/register", {"Name": "web", "Port": backend.server_address[1]})
        wait("Traefik finds the service", traefik.sees)
        agent.put("/v1/agent/service/deregister/web")
        wait("Traefik drops the service", lambda: not traefik.sees())

    print(*(f"{count:5} {outcome}" for outcome, count in sorted(outcomes.items())), sep="\n")
    require(not any("UNLISTED" in it for it in outcomes), "a difference is not listed")


if __name__ == "__main__":
    main()
