"""Sites of Tidings or datacenters of Consul, each in its own network behind the delay line."""

import base64
import contextlib
import hashlib
import http.client
import json
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from delay_line import DelayLine, address

from tests.harness import (
    PATIENCE,
    TIDINGS,
    Agent,
    Process,
    Sandbox,
    call,
    network_of,
    real_consul,
    require,
    toml,
    wait_long,
)

SYSTEMS = ["Tidings", "Consul"]
# The agents of a site share its address, and add their number to these ports.
GOSSIP, POOL, RPC, HTTP, DNS = 7000, 7100, 8300, 8500, 8600
INSTANCES = 100


class Node:
    def __init__(self, site: "Site", number: int, is_gateway: bool) -> None:
        self.site, self.number, self.is_gateway = site, number, is_gateway
        self.name, self.http, self.dns = f"{site.name}-{number}", HTTP + number, DNS + number
        self.folder = site.folder / self.name
        self.folder.mkdir()
        self.command = self.as_tidings() if site.system == "Tidings" else self.as_consul()

    def as_tidings(self) -> list[str]:
        settings: dict[str, object] = {
            "name": self.name,
            "datacenter": self.site.name,
            "data_dir": str(self.folder / "data"),
            "keyring": keyring(self.site.folder / f"{self.site.name}.key"),
            "bind": f"{self.site.address}:{GOSSIP + self.number}",
            "join": self.seeds(),
            "http": f"127.0.0.1:{self.http}",
            "dns": f"127.0.0.1:{self.dns}",
        }
        if self.is_gateway:
            settings |= {
                "wan": f"{self.site.address}:{POOL + self.number}",
                "wan_keyring": keyring(self.site.folder / "pool.key"),
                "wan_join": self.seeds_of_pool(),
                "wan_access": "write",
            }
        (self.folder / "agent.toml").write_text(toml(settings))
        return Agent(self.name, bare=True, config=self.folder / "agent.toml").command()

    def as_consul(self) -> list[str]:
        ports = {"serf_lan": GOSSIP, "serf_wan": POOL, "server": RPC, "http": HTTP, "dns": DNS}
        settings: dict[str, object] = {
            "node_name": self.name,
            "datacenter": self.site.name,
            "encrypt": base64.b64encode(hashlib.sha256(bytes(self.site.folder)).digest()).decode(),
            "bind_addr": self.site.address,
            "ports": {name: port + self.number for name, port in ports.items()},
            "retry_join": self.seeds(),
            "retry_interval": "1s",
            "limits": {"http_max_conns_per_client": 10_000},  # requests pile up in an outage
        }
        if self.is_gateway:
            settings |= {
                "server": True,
                "bootstrap_expect": self.site.gateway_count,
                "retry_join_wan": self.seeds_of_pool(),
                "retry_interval_wan": "1s",
            }
        return real_consul.command(self.folder, settings)

    def seeds(self) -> list[str]:
        return [f"{self.site.address}:{GOSSIP}"] if self.number else []

    def seeds_of_pool(self) -> list[str]:
        is_first = (self.site.address, self.number) == (address(0), 0)
        return [] if is_first else [f"{address(0)}:{POOL}"]

    def start(self) -> None:
        log = f"{self.site.folder.name}-{self.name}"
        self.process = Process(log, [*self.site.network.inside, *self.command]).process

    def connect(self, seconds: float | None = PATIENCE) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection("127.0.0.1", self.http, timeout=seconds)
        with network_of(self.site.network.pid):
            connection.connect()
        return connection

    def ask(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        with contextlib.closing(self.connect()) as connection:
            connection.request(method, path, None if body is None else json.dumps(body))
            response = connection.getresponse()
            return response.status, response.read()

    def get(self, path: str) -> Any:
        """The list is empty while the agent starts."""
        try:
            status, body = self.ask("GET", path)
        except ConnectionError:
            return []
        return json.loads(body) if status == 200 else []

    def write(self, method: str, path: str, body: object) -> None:
        status, answer = self.ask(method, path, body)
        require(status == 200, f"{self.site.system}: {self.name}: {path}: {status} {answer!r}")

    def register(self, service: str, number: int, status: str = "passing") -> None:
        """One instance with its check, on an external node of its own."""
        name = f"{service}-{number}"
        instance = {"ID": name, "Service": service, "Port": 8080, "Tags": ["http", "production"]}
        node = {
            "Node": f"host-{name}",
            "Address": f"127.1.{number // 250}.{number % 250 + 1}",
            "Service": instance,
            "Check": {"CheckID": name, "Name": "alive", "ServiceID": name, "Status": status},
        }
        self.write("PUT", "/v1/catalog/register", node)


class Site:
    def __init__(
        self, system: str, folder: Path, number: int, gateways: int, has_member: bool
    ) -> None:
        self.system, self.folder, self.gateway_count = system, folder, gateways
        self.name, self.address = f"site{number}", address(number)
        self.network = Sandbox(self.name)
        self.nodes = [Node(self, it, it < gateways) for it in range(gateways + has_member)]
        self.gateways = self.nodes[:gateways]

    @property
    def member(self) -> Node:
        return self.nodes[self.gateway_count]

    def fill(self, service: str, count: int = INSTANCES) -> None:
        for number in range(count):
            self.member.register(service, number)
        path = f"/v1/health/service/{service}?passing&stale"
        wait_long(
            f"{self.name} has {service}",
            lambda: all(len(it.get(path)) == count for it in self.nodes),
            0.02,
        )

    def send_signal(self, which: int) -> None:
        for node in self.nodes:
            node.process.send_signal(which)


class Federation:
    """The first sites have one ordinary member each, besides their gateways."""

    def __init__(self, system: str, sites: int = 3, gateways: int = 3, members: int = 3) -> None:
        self.system = system
        self.folder = Path(tempfile.mkdtemp(prefix=f"{system}-", dir=Path.cwd()))
        self.sites = [Site(system, self.folder, it, gateways, it < members) for it in range(sites)]
        self.nodes = [node for site in self.sites for node in site.nodes]
        self.line = DelayLine([site.network for site in self.sites])
        for node in self.nodes:
            node.start()

    def sent(self) -> int:
        return sum(self.line.sent())

    def wait_until_whole(self) -> None:
        """No request crosses between sites for this."""
        gateways = sum(node.is_gateway for node in self.nodes)

        def is_whole(node: Node) -> bool:
            require(node.process.poll() is None, f"{self.system}: {node.name} has ended")
            checks = node.get("/v1/health/state/passing")
            if sum(it["CheckID"] == "serfHealth" for it in checks) != len(node.site.nodes):
                return False
            return not node.is_gateway or (
                sum(it["Status"] == 1 for it in node.get("/v1/agent/members?wan=1")) == gateways
                and len(node.get("/v1/catalog/datacenters")) == len(self.sites)
            )

        for node in self.nodes:
            wait_long(f"{self.system}: {node.name} has joined", lambda node=node: is_whole(node))

    def close(self) -> None:
        for site in self.sites:
            site.send_signal(signal.SIGKILL)
            site.network.holder.kill()
            site.network.holder.wait()
        for node in self.nodes:
            node.process.wait()
        self.line.close()
        shutil.rmtree(self.folder)


@contextlib.contextmanager
def running(*federations: Federation) -> Iterator[Sequence[Federation]]:
    with contextlib.ExitStack() as stack:
        for federation in federations:
            stack.callback(federation.close)
        for federation in federations:
            federation.wait_until_whole()
        yield federations


def keyring(file: Path) -> str:
    if not file.exists():
        call([TIDINGS, "keyring", "add", file], stdout=subprocess.DEVNULL)
    return str(file)
