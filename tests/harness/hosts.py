"""Hosts on one switch. Each has its own network, name, /etc, /run and /var/lib."""

import contextlib
import ctypes
import http.client
import json
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from .support import LOGS, Process, call, request
from .waiting import LONG_PATIENCE, require, wait_long

LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNET = 0x4000_0000


def shell(
    command: str,
    inside: Sequence[str] = (),
    seconds: float = LONG_PATIENCE,
    env: Mapping[str, str] | None = None,
) -> tuple[bool, str]:
    """Whether a command has succeeded, and what it has printed."""
    # A pipe would stay open for programs in the background.
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        done = subprocess.run(
            [*inside, "bash", "-o", "pipefail", "-c", command],
            check=False,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            timeout=seconds,
        )
        output.seek(0)
        return done.returncode == 0, output.read().strip()


def add_switches() -> None:
    """Hosts on the island reach each other, and their packets to other hosts are lost."""
    for name in ["mainland", "island"]:
        call(["ip", "link", "add", name, "up", "type", "bridge"])


@contextlib.contextmanager
def network_of(pid: str) -> Iterator[None]:
    """Moves the calling thread into the network of another process for a while."""

    def enter(namespace: int) -> None:
        require(LIBC.setns(namespace, CLONE_NEWNET) == 0, f"setns: error {ctypes.get_errno()}")

    with open("/proc/thread-self/ns/net") as own, open(f"/proc/{pid}/ns/net") as other:
        enter(other.fileno())
        try:
            yield
        finally:
            enter(own.fileno())


class Sandbox:
    """A network and a host name, and more namespaces if flags of `unshare` name them."""

    def __init__(self, name: str, *more: str) -> None:
        kinds = ["--net", "--uts", *more]
        self.name, self.holder = name, subprocess.Popen(["unshare", *kinds, "sleep", "infinity"])
        self.pid = str(self.holder.pid)
        command = Path(f"/proc/{self.pid}/comm")
        wait_long(f"host {name} exists", lambda: command.read_text() == "sleep\n", 0.01)
        self.inside = ["nsenter", "--target", self.pid, *kinds]
        call([*self.inside, "sh", "-c", f"hostname {name} && ip link set lo up"])

    def __repr__(self) -> str:
        return self.name

    def connect(self, address: str, switch: str = "mainland", device: str = "eth0") -> str:
        """Returns the port on the switch."""
        port = f"{device}-{self.name}"
        peer = ["type", "veth", "peer", device, "netns", self.pid]
        call(["ip", "link", "add", port, "master", switch, "up", *peer])
        call([*self.inside, "ip", "link", "set", device, "up"])
        call([*self.inside, "ip", "address", "add", f"{address}/24", "dev", device])
        return port


class Host(Sandbox):
    agent_address, agent_token = "127.0.0.1:8500", ""

    def __init__(self, name: str, address: str) -> None:
        super().__init__(name, "--ipc", "--mount")
        self.address, self.directory, self.started = address, Path(name).resolve(), 0
        for folder in ["run", "var/lib"]:
            (self.directory / folder).mkdir(parents=True)
        call(["cp", "--archive", "/etc", self.directory])
        self.port = self.connect(address)
        self.inside += ["env", "--chdir", str(self.directory)]
        self.run(f"""set -e
            for folder in etc run var/lib; do mount --no-mtab --bind $folder /$folder; done
            echo 127.0.0.1 {name} >> /etc/hosts""")

    def plug_into(self, switch: str) -> None:
        call(["ip", "link", "set", self.port, "master", switch, "up"])

    def write(self, path: str, text: str, mode: str = "w") -> None:
        file = self.directory / path.removeprefix("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open(mode) as opened:
            opened.write(text)

    def start(self, name: str, command: list[str]) -> Process:
        self.started += 1
        log = f"{name}-{self.name}-{self.started}"
        return Process(log, [*self.inside, *command], stdin=subprocess.DEVNULL)

    def attempt(self, command: str, seconds: float = LONG_PATIENCE) -> tuple[bool, str]:
        succeeded, printed = shell(command, self.inside, seconds)
        with (LOGS / "commands.log").open("a") as log:
            log.write(f"{self.name}$ {command}\n{printed}\n")
        return succeeded, printed

    def run(self, command: str) -> str:
        succeeded, printed = self.attempt(command)
        require(succeeded, f"on {self.name}: {command}\n{printed}")
        return printed

    def ask(
        self, addr: str, method: str, path: str, body: object = None, token: str = ""
    ) -> tuple[int, Any]:
        """Sends an HTTP request from this host. Returns the status, or 0, and any JSON."""
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        try:
            with network_of(self.pid):
                status, text = request(addr, method, path, body, headers)
        except (OSError, http.client.HTTPException):
            return 0, None
        return status, json.loads(text) if text.startswith(("{", "[")) else None

    def ask_agent(self, path: str) -> Any:
        """The answer of this host's agent, or None if it has none."""
        status, answer = self.ask(self.agent_address, "GET", path, token=self.agent_token)
        return answer if status == 200 else None

    def finds(self, service: str, tag: str) -> set[str]:
        """The hosts on which this one sees a healthy instance."""
        instances = self.ask_agent(f"/v1/health/service/{service}?passing&tag={tag}")
        return {instance["Node"]["Node"] for instance in instances or []}
