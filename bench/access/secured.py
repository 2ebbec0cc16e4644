"""Clusters of Tidings and of Consul with HTTPS, ACLs and the same services."""

import json
import uuid
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from tests.harness import Agent, Process, free_port, real_consul, request, require, wait
from tests.harness.access import management_file, presenting

MANAGEMENT = str(uuid.uuid4())
INSTANCES = 21
LOOKUP = "/v1/health/service/web?passing&stale"
RULES = 'service "web" { policy = "read" }\nnode_prefix "" { policy = "read" }'


@dataclass
class Server:
    http: str
    https: str
    process: Process

    def ask(self, method: str, path: str, body: object = None) -> Any:
        status, text = request(self.http, method, path, body, presenting(MANAGEMENT))
        require(status == 200, f"{method} {path}: {status} {text}")
        return json.loads(text or "null")

    def lists(self, path: str, count: int) -> bool:
        try:
            status, text = request(self.http, "GET", path, None, presenting(MANAGEMENT))
        except ConnectionRefusedError:
            return False
        return bool(status == 200 and len(json.loads(text)) == count)

    def knows(self, secret: str) -> bool:
        status, text = request(self.http, "GET", "/v1/acl/token/self", None, presenting(secret))
        require(status in (200, 403), f"token/self: {status} {text}")
        return bool(status == 200)

    def add_policy(self) -> None:
        self.ask("PUT", "/v1/acl/policy", {"Name": "web", "Rules": RULES})

    def add_token(self) -> Any:
        return self.ask("PUT", "/v1/acl/token", {"Policies": [{"Name": "web"}]})


def tidings(size: int, files: dict[str, str], has_acl: bool = True) -> list[Server]:
    settings: dict[str, Any] = {**files, "profile": "lan"}
    if has_acl:
        tokens = management_file(Path("tokens"), MANAGEMENT)
        settings |= {"acl_default_policy": "deny", "http_tokens": tokens, "flags": ["--plaintext"]}
    first, servers = None, []
    for number in range(size):
        https = f"127.0.0.1:{free_port()}"
        agent = Agent(f"n{number}", first, https=https, **settings).start()
        first = first or agent
        servers.append(Server(agent.http, https, agent.process))
    return formed(servers)


def consul(size: int, files: dict[str, str]) -> list[Server]:
    gossip, servers = [free_port() for _ in range(size)], []
    tokens = {"master": MANAGEMENT, "agent": MANAGEMENT}
    for number in range(size):
        ports = {it: free_port() for it in ["http", "https", "server"]}
        settings = {
            "node_name": f"n{number}",
            "bind_addr": "127.0.0.1",
            "ports": {**ports, "serf_lan": gossip[number], "serf_wan": -1, "dns": -1},
            "server": True,
            "bootstrap_expect": size,
            "retry_join": [f"127.0.0.1:{gossip[0]}"],
            "retry_interval": "1s",
            # With shorter timeouts, servers under this load may lose their leader.
            "performance": {"raft_multiplier": 5},
            "acl": {"enabled": True, "default_policy": "deny", "tokens": tokens},
            **{name.removeprefix("tls_"): path for name, path in files.items()},
        }
        directory = Path(f"consul-{number}").resolve()
        directory.mkdir()
        process = Process(directory.name, real_consul.command(directory, settings))
        servers.append(Server(f"127.0.0.1:{ports['http']}", f"127.0.0.1:{ports['https']}", process))
    return formed(servers)


def formed(servers: list[Server]) -> list[Server]:
    for server in servers:
        wait("all have joined", partial(server.lists, "/v1/catalog/nodes", len(servers)))
    return servers


def add_instances(servers: list[Server]) -> None:
    for number in range(INSTANCES):
        check = {"TTL": "1h", "Status": "passing"}
        service = {"Name": "web", "ID": f"web-{number}", "Port": 8080, "Check": check}
        servers[number % len(servers)].ask("PUT", "/v1/agent/service/register", service)
    wait("all instances pass", partial(servers[0].lists, LOOKUP, INSTANCES), seconds=120)
