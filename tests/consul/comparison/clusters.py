"""Agents of Consul or of Tidings, with the same names, addresses and metadata."""

import json
import re
import signal
import tomllib
from abc import ABC, abstractmethod
from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.harness import Agent, Process, free_port, real_consul, request, toml, wait
from tests.harness.access import management_file, presenting

NODES = {  # address, rack and site
    "n1": ("127.0.0.11", "r1", "dc1"),
    "n2": ("127.0.0.12", "r2", "dc1"),
    "n3": ("127.0.0.13", "r3", "dc2"),
    "n4": ("127.0.0.14", "r4", "dc3"),
}
HOME = ["n1", "n2"]  # the others run only if a step names them
MANAGEMENT = "11111111-2222-3333-4444-555555555555"


@dataclass
class Node:
    name: str
    address: str
    rack: str
    site: str
    directory: Path
    http: int = field(default_factory=free_port)
    dns: int = field(default_factory=free_port)
    gossip: int = field(default_factory=free_port)
    wan: int = field(default_factory=free_port)
    id: str = ""
    token: str = ""  # with ACLs, that of the management

    @property
    def services(self) -> Path:
        return self.directory / "services"

    @property
    def founds_site(self) -> bool:
        return self.name != "n2"

    def ask(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        status, text = request(f"127.0.0.1:{self.http}", method, path, body, presenting(self.token))
        return status, text

    def get(self, path: str) -> Any:
        """The JSON at a path, or None if the agent has none."""
        try:
            status, text = self.ask("GET", path)
        except OSError:
            return None
        return json.loads(text) if status == 200 else None


class Cluster(ABC):
    system: str

    def __init__(self, directory: Path, settings: str, named: Collection[str] = ()) -> None:
        self.settings = settings
        token = MANAGEMENT if tomllib.loads(settings).keys() & {"acl", "acl_default_policy"} else ""
        names = sorted({*HOME, *named})
        self.nodes = {it: Node(it, *NODES[it], directory / it, token=token) for it in names}
        self.home = [self.nodes[it] for it in HOME]
        self.processes: dict[str, Any] = {}
        self.written: set[str] = set()  # nodes whose writes the other one may still lack

    @abstractmethod
    def command(self, node: Node) -> list[str]: ...

    def start(self, topic: str) -> None:
        for node in self.nodes.values():
            node.services.mkdir(parents=True)
            log = f"compare-{topic}-{self.system}-{node.name}"
            self.processes[node.name] = Process(log, self.command(node))
            wait(f"{log} lists its node", lambda node=node: node.name in self.catalog(node))
        for node in self.home:
            wait(f"{self.system} has both nodes", lambda node=node: len(self.catalog(node)) == 2)
        for node in self.nodes.values():
            node.id = self.catalog(node)[node.name]
            started = self.processes[node.name]
            if started.process.poll() is not None:  # so another program has answered on its port
                raise SystemExit(f"FAILED: an agent has ended: see {started.log}")

    @staticmethod
    def catalog(node: Node) -> dict[str, str]:
        """The IDs of the nodes that are alive and have published their metadata."""
        checks = node.get("/v1/health/state/passing") or []
        alive = {check["Node"] for check in checks if check["CheckID"] == "serfHealth"}
        nodes = node.get("/v1/catalog/nodes") or []
        ready = [one for one in nodes if one["Node"] in alive and "rack" in (one["Meta"] or {})]
        return {one["Node"]: one["ID"] for one in ready}

    def settle(self, reader: Node) -> None:
        """Waits until a node has what the other one has written."""
        if self.written - {reader.name} and self.processes.keys() >= set(HOME):
            first, second = self.home
            wait(f"the agents of {self.system} agree", lambda: view(first) == view(second))
            self.written.clear()

    def kill(self, name: str) -> None:
        self.processes.pop(name).stop(signal.SIGKILL)

    def stop(self) -> None:
        for name in list(self.processes):
            self.kill(name)


class Consul(Cluster):
    """The first agent of each site is its server."""

    system = "consul"

    def command(self, node: Node) -> list[str]:
        ports = {"http": node.http, "dns": node.dns, "serf_lan": node.gossip}
        first = self.nodes["n1"]
        join = [] if node.founds_site else [f"{first.address}:{first.gossip}"]
        settings: dict[str, Any] = {
            "node_name": node.name,
            # A random ID could start with a name that a case expects to be unknown, such as "bad".
            "node_id": f"0000000{node.name[1]}-0000-0000-0000-000000000000",
            "node_meta": {"rack": node.rack},
            "datacenter": node.site,
            "bind_addr": node.address,
            "ports": {**ports, "server": free_port(), "serf_wan": node.wan},
            "server": node.founds_site,
            "bootstrap": node.founds_site,
            "retry_join": join,
            "retry_interval": "1s",
            **tomllib.loads(self.settings),
        }
        if node.token:
            settings["acl"]["tokens"] = {"master": node.token, "agent": node.token}
        return [*real_consul.command(node.directory, settings), "-config-dir", str(node.services)]


class Tidings(Cluster):
    system = "tidings"

    def start(self, topic: str) -> None:
        """If the agents can be voters, the first one keeps the log."""
        super().start(topic)
        if tomllib.loads(self.settings).get("voter"):
            first, second = self.home
            init, voters = "/v1/tidings/consensus/init", {"voters": [first.name]}
            wait("the log is founded", lambda: first.ask("PUT", init, voters)[0] != 500)
            wait("both agents reach the log", lambda: second.get("/v1/session/list") == [])

    def command(self, node: Node) -> list[str]:
        file = node.directory / "agent.toml"
        site = {"datacenter": node.site}
        if node.founds_site:
            site |= {"wan": f"{node.address}:{node.wan}"}
        if node.name == "n3":
            site |= {"wan_access": "write"}
        file.write_text((toml(site) if len(self.nodes) > len(HOME) else "") + self.settings)
        tokens = node.token and management_file(node.directory / "tokens", node.token)
        first = self.nodes["n1"]
        join = [] if node.founds_site else [f"--join={first.address}:{first.gossip}"]
        return Agent(
            node.name,
            flags=[*join, "--plaintext"] if node.token else join,
            config=file,
            http_tokens=tokens,
            profile=None,
            tag=f"rack={node.rack}",
            bind=f"{node.address}:{node.gossip}",
            http=f"127.0.0.1:{node.http}",
            dns=f"127.0.0.1:{node.dns}",
            services=node.services,
            data_dir=node.directory / "data",
        ).command()


def view(node: Node) -> str:
    """The replicated data of a node, without indexes and outputs, which are its own."""
    names = [one["Node"] for one in node.get("/v1/catalog/nodes") or []]
    paths = ["kv/?recurse", "health/state/any", "query", *(f"catalog/node/{it}" for it in names)]
    paths += ["acl/policies", "acl/roles", "acl/tokens"] if node.token else []
    text = json.dumps([node.get(f"/v1/{path}") for path in paths], sort_keys=True)
    return re.sub(r'Index": \d+|"Output": "(\\.|[^"\\])*"', "", text)
