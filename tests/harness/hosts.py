"""Hosts on one switch. Each has its own network, name, /etc, /run and /var/lib."""

import contextlib
import ctypes
import http.client
import json
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from tests.harness.support import INSTALLED, Process, call, request

PATIENCE = 120  # seconds; the slowest step takes 45 on an idle machine
LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNET = 0x4000_0000


def wait(what: str, condition: Callable[[], object], pause: float = 0.2) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"FAILED: not within {PATIENCE} s: {what}")
        time.sleep(pause)


def require(condition: object, what: str) -> None:
    if not condition:
        raise SystemExit(f"FAILED: {what}")


def add_switches() -> None:
    """Hosts on the island reach each other, and their packets to other hosts are lost."""
    for name in ["mainland", "island"]:
        call(["ip", "link", "add", name, "up", "type", "bridge"])


def logs() -> Path:
    """Where the programs of this run write their output."""
    return Path(INSTALLED, "failover", Path.cwd().name)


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


class Host:
    def __init__(self, name: str, address: str) -> None:
        self.name, self.address, self.directory = name, address, Path(name).resolve()
        self.started = 0
        for folder in ["run", "var/lib"]:
            (self.directory / folder).mkdir(parents=True)
        call(["cp", "--archive", "/etc", self.directory])
        kinds = ["--net", "--uts", "--ipc", "--mount"]
        self.pid = str(subprocess.Popen(["unshare", *kinds, "sleep", "infinity"]).pid)
        command = Path(f"/proc/{self.pid}/comm")
        wait(f"host {name} exists", lambda: command.read_text() == "sleep\n", 0.01)
        self.inside = ["nsenter", "--target", self.pid, *kinds]
        self.inside += ["env", "--chdir", str(self.directory)]
        self.port = f"to-{name}"
        call(["ip", "link", "add", self.port, "type", "veth", "peer", "eth0", "netns", self.pid])
        self.plug_into("mainland")
        self.run(f"""set -e
            for folder in etc run var/lib; do mount --no-mtab --bind $folder /$folder; done
            hostname {name}
            echo 127.0.0.1 {name} >> /etc/hosts
            ip link set lo up
            ip link set eth0 up
            ip address add {address}/24 dev eth0""")

    def __repr__(self) -> str:
        return self.name

    def plug_into(self, switch: str) -> None:
        call(["ip", "link", "set", self.port, "master", switch, "up"])

    def write(self, path: str, text: str) -> None:
        file = self.directory / path.removeprefix("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def start(self, name: str, command: list[str]) -> Process:
        self.started += 1
        log = logs().relative_to(INSTALLED) / f"{name}-{self.name}-{self.started}"
        return Process(log, [*self.inside, *command], stdin=subprocess.DEVNULL)

    def attempt(self, command: str) -> tuple[bool, str]:
        """Whether a command has succeeded, and what it has printed."""
        done = subprocess.run(
            [*self.inside, "bash", "-o", "pipefail", "-c", command],
            check=False,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=PATIENCE,
        )
        with (logs() / "commands.log").open("a") as log:
            log.write(f"{self.name}$ {command}\n{done.stdout}")
        return done.returncode == 0, done.stdout.strip()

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
        status, answer = self.ask("127.0.0.1:8500", "GET", path)
        return answer if status == 200 else None

    def finds(self, service: str, tag: str) -> set[str]:
        """The hosts on which this one sees a healthy instance."""
        instances = self.ask_agent(f"/v1/health/service/{service}?passing&tag={tag}")
        return {instance["Node"]["Node"] for instance in instances or []}
