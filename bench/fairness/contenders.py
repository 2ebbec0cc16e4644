"""One server of Tidings, Consul or Valkey, and plain clients for its ports."""

import http.client
import json
import re
import signal
import socket
import struct
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from tests.harness import TIDINGS, Process, access, call, free_port, peers, real_consul, wait

MANAGEMENT = "b6d3a3a0-5f4e-4c5b-9a51-0d1c1f6f7e21"
# A client waits so long for an answer, and then leaves.
PATIENCE = 15


class Refused(Exception):
    """The server has answered with an error."""


class Server:
    def __init__(self, name: str, stack: ExitStack) -> None:
        self.name = name
        self.stack = stack
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=Path.cwd())))
        self.services = self.folder / "services"
        self.services.mkdir()
        self.pid = 0
        self.ports: dict[str, int] = {}

    def port(self, name: str) -> int:
        return self.ports.setdefault(name, free_port())

    def start(self, command: list[str]) -> None:
        process = Process(f"bench-fairness-{self.name}", command)
        self.stack.callback(process.stop, signal.SIGKILL)
        self.pid = process.process.pid

    def memory_bytes(self, field: str) -> int:
        words = Path(f"/proc/{self.pid}/status").read_text().split()
        return int(words[words.index(f"{field}:") + 1]) * 1024

    def forget_peak(self) -> None:
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")


class Client:
    """It connects to each port when it first uses it."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.web = http.client.HTTPConnection("127.0.0.1", server.ports.get("http"), PATIENCE)
        self.sockets: dict[str, socket.socket] = {}

    def send(self, method: str, path: str, body: object = None, token: str = "") -> None:
        text = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        encoding = "gzip" if "&stale" in path else "identity"
        self.web.request(
            method, path, text, {"Accept-Encoding": encoding, **access.presenting(token)}
        )

    def receive(self) -> bytes:
        response = self.web.getresponse()
        body = response.read()
        if response.status != 200:
            raise Refused(f"{response.status} {body[:200]!r}")
        self.index = response.headers["X-Consul-Index"]
        return body

    def get(self, path: str, token: str = "") -> bytes:
        """A lookup with `&stale` accepts gzip."""
        self.send("GET", path, None, token)
        return self.receive()

    def put(self, path: str, body: object = None, token: str = "") -> Any:
        self.send("PUT", path, body, token)
        return json.loads(self.receive() or "null")

    def resolve(self, name: str, accepted: int = 512) -> None:
        """Asks for SRV records."""
        labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
        head = struct.pack(">6H", 1, 0x100, 1, 0, 0, 1)
        link = self.connected("dns", socket.SOCK_DGRAM)
        link.send(head + labels + struct.pack(">BHHBHHIH", 0, 33, 1, 0, 41, accepted, 0, 0))
        if link.recv(8)[6:] == bytes(2):
            raise Refused(f"no records for {name}")

    def pipeline(self, commands: bytes) -> None:
        """Fails if the first or the last reply is an error. It does not look at the others."""
        if "redis" not in self.sockets:
            self.connected("redis", socket.SOCK_STREAM)
            self.pipeline(command("AUTH", MANAGEMENT))

        link = self.connected("redis", socket.SOCK_STREAM)
        link.sendall(commands + command("ECHO", "the end"))
        first = last = link.recv(1 << 20)
        while not last.endswith(b"the end\r\n"):
            more = link.recv(1 << 20)
            if not more:
                raise ConnectionResetError
            last = last[-1024:] + more
        if first.startswith(b"-"):
            raise Refused(first[:200].decode(errors="replace"))
        if error := re.search(rb"\n(-[A-Z].*)\r\n\$7\r\nthe end", last[-1024:]):
            raise Refused(error[1][:200].decode(errors="replace"))

    def connected(self, port: str, kind: socket.SocketKind) -> socket.socket:
        if port not in self.sockets:
            self.sockets[port] = socket.socket(type=kind)
            self.sockets[port].settimeout(PATIENCE)
            self.sockets[port].connect(("127.0.0.1", self.server.ports[port]))
        return self.sockets[port]


def command(*words: object) -> bytes:
    parts = "".join(f"${len(text)}\r\n{text}\r\n" for text in map(str, words))
    return f"*{len(words)}\r\n{parts}".encode()


def tidings(stack: ExitStack, cores: str = "") -> Server:
    """It is its own voter and store. `cores` is a list for taskset."""
    server = Server("Tidings", stack)
    tokens = access.management_file(server.folder / "tokens", MANAGEMENT)
    users = server.folder / "users"
    users.touch(0o600)
    users.write_text(f"user default on >{MANAGEMENT} ~* &* +@all\n")
    settings = server.folder / "agent.toml"
    settings.write_text(
        f'acl_default_policy = "allow"\nhttp_tokens = "{tokens}"\nredis_users = "{users}"\n'
        f'services = "{server.services}"\ndata_dir = "{server.folder / "data"}"\n'
    )

    flags = [f"--{port}=127.0.0.1:{server.port(port)}" for port in ["http", "dns", "redis", "bind"]]
    flags += ["--name=n1", "--voter", "--store", "--strong=locks/", f"--config={settings}"]
    server.start([*(["taskset", "-c", cores] if cores else []), str(TIDINGS), "agent", *flags])
    wait("Tidings is ready", lambda: answers(server, "/readyz"))

    address = f"--http-addr=127.0.0.1:{server.port('http')}"
    call([TIDINGS, "consensus", "init", "n1", address], capture_output=True)
    wait("Tidings offers a store", lambda: answers(server, "/v1/tidings/ring/plan?copies=1"))
    call([TIDINGS, "ring", "commit", "--copies=1", address], capture_output=True)
    return server


def tidings_beside(voter: Server, name: str) -> Server:
    """An agent that does not vote."""
    server = Server(name, voter.stack)
    flags = [f"--{port}=127.0.0.1:{server.port(port)}" for port in ["http", "dns", "bind"]]
    flags += [f"--name={name}", f"--join=127.0.0.1:{voter.port('bind')}", "--strong=locks/"]
    flags += ["--acl-default-policy=allow", f"--http-tokens={voter.folder / 'tokens'}"]
    server.start([str(TIDINGS), "agent", "--data-dir=off", *flags])
    wait(f"{name} is ready", lambda: answers(server, "/readyz"))
    wait(f"{name} reaches the leader", lambda: answers(server, "/v1/session/list"))
    return server


def consul(stack: ExitStack) -> Server:
    server = Server("Consul", stack)
    ports = {port: server.port(port) for port in ["http", "dns", "serf_lan", "server"]}
    settings = {
        "node_name": "n1",
        "bind_addr": "127.0.0.1",
        "ports": {**ports, "serf_wan": -1},
        "server": True,
        "bootstrap_expect": 1,
        "primary_datacenter": "dc1",
        "acl": {"enabled": True, "default_policy": "allow", "tokens": {"master": MANAGEMENT}},
    }
    server.start([*real_consul.command(server.folder, settings), f"-config-dir={server.services}"])
    wait("Consul is ready", lambda: answers(server, "/v1/acl/token/self"))
    wait("Consul lists itself", lambda: b"serfHealth" in Client(server).get("/v1/health/node/n1"))
    return server


def valkey(stack: ExitStack) -> Server:
    server = Server("Valkey", stack)
    flags = ["--bind", "127.0.0.1", "--port", str(server.port("redis")), "--save", ""]
    flags += ["--requirepass", MANAGEMENT]
    server.start([str(peers.path("valkey-server")), *flags, "--dir", str(server.folder)])

    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", server.ports["redis"])) == 0

    wait("Valkey is ready", is_listening)
    return server


def answers(server: Server, path: str) -> bool:
    try:
        Client(server).get(path, MANAGEMENT)
    except (OSError, Refused):
        return False
    return True


def register(server: Server, service: str, numbers: range) -> None:
    """Instances on external nodes, each with three tags and a check output of 400 bytes."""
    client = Client(server)
    for number in numbers:
        own = f"{service}-{number}"
        address = f"10.0.{number // 256}.{number % 256}"
        tags = ["http", "production", f"v{number % 3}"]
        check = {"CheckID": own, "Name": "up", "Status": "passing", "Output": f"{number:08} o" * 40}
        registration = {
            "Node": f"{service}-host-{number // 10}",
            "Address": "10.1.0.1",
            "Service": {
                "ID": own,
                "Service": service,
                "Address": address,
                "Port": 80,
                "Tags": tags,
            },
            "Check": {**check, "ServiceID": own},
        }
        client.put("/v1/catalog/register", registration)
