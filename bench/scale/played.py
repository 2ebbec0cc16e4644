"""One real agent with the files of `tidings setup`, and the stand-in that plays its cluster."""

import contextlib
import http.client
import json
import os
import select
import subprocess
import threading
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from secure_hosts import adapt

from tests.harness import Process, call, request, require, usage, wait_long
from tests.harness.access import presenting

HTTP = "[::1]:8500"  # so that all traffic of IPv4 is that between members
SEEDS = [f"127.10.0.{number}:17946" for number in [2, 5, 7]]
INSTANCES_EACH = 10
WATCHERS = 10
READER = """
node_prefix "" { policy = "read" }
service_prefix "" { policy = "read" }
agent_prefix "" { policy = "read" }
"""


class StandIn:
    def __init__(self, folder: Path, size: int) -> None:
        self.size = size
        command = [
            os.environ["STAND_IN"],
            f"--authority={folder}/authority/authority.key",
            f"--keyring={folder}/keyring",
            "--cluster=production",
            f"--members={size}",
        ]
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)
        wait_long("the stand-in is ready", lambda: self.do("count")["is_synced"])

    def do(self, command: str) -> Any:
        assert self.process.stdin and self.process.stdout
        print(command, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        require(answer, "the stand-in has ended")
        return json.loads(answer)


class MeasuredAgent:
    """It is the administrator of its cluster, but keeps no Raft log and no store."""

    process: Process

    def __init__(self, folder: Path, binary: Path, size: int) -> None:
        self.folder, self.binary, self.size = folder, binary, size
        self.settings = folder / "hosts/measured/agent.toml"
        self.starts = 0

        call([binary, "setup", "init", folder, "measured=127.0.0.1"], stdout=subprocess.DEVNULL)
        unused = dict.fromkeys(["voter", "store", "strong", "redis_tls", "redis_users"])
        adapt(self.settings, {**unused, "http": HTTP, "join": SEEDS, "tags": {"zone": "zone-0"}})
        self.token = (folder / "recovery.token").read_text().strip()

    def start(self) -> None:
        """Returns once it is ready, and shows all instances."""
        self.starts += 1
        command = [self.binary, "agent", f"--config={self.settings}"]
        self.process = Process(f"{self.folder.name}-{self.starts}", command)

        def is_ready() -> bool:
            require(self.process.process.poll() is None, self.process.last_line())
            with contextlib.suppress(ConnectionRefusedError):
                return self.send("GET", "/readyz")[0] == 200
            return False

        wait_long("the agent is ready", is_ready)
        expected = (self.size - 1) * INSTANCES_EACH
        wait_long("it has all instances", lambda: self.instances() == expected, 1)

    def take_acl_token(self) -> None:
        """From now on, requests pass through a policy."""
        self.ask("PUT", "/v1/acl/policy", {"Name": "reader", "Rules": READER})
        secret = str(uuid.uuid4())
        self.ask("PUT", "/v1/acl/token", {"SecretID": secret, "Policies": [{"Name": "reader"}]})
        self.token = secret

    def send(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        status, text = request(HTTP, method, path, body, presenting(self.token))
        return status, text

    def ask(self, method: str, path: str, body: object = None) -> str:
        status, text = self.send(method, path, body)
        require(status == 200, f"{method} {path}: {status} {text}")
        return text

    def run(self, *words: str) -> None:
        variables = {**os.environ, "TIDINGS_TOKEN": self.token, "TIDINGS_HTTP_ADDR": HTTP}
        call([self.binary, *words], env=variables, stdout=subprocess.DEVNULL)

    def metric(self, name: str) -> float:
        lines = self.ask("GET", "/metrics").splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(name))

    def instances(self) -> float:
        return self.metric("tidings_service_instances{")

    def cpu_ms(self) -> float:
        return usage.cpu_seconds(self.process.process.pid) * 1000

    def private_mb(self) -> float:
        return usage.memory_bytes(self.process.process.pid, "Anonymous") / 1e6

    @contextlib.contextmanager
    def watched(self) -> Iterator[None]:
        """Each watcher follows one service with blocking queries."""
        ended = threading.Event()

        def watch(service: int) -> None:
            connection, index = http.client.HTTPConnection(HTTP), "1"
            while True:
                path = f"/v1/health/service/service-{service}?index={index}&wait=10m"
                connection.request("GET", path, headers=presenting(self.token))
                while not select.select([connection.sock], [], [], 0.5)[0]:
                    if ended.is_set():
                        return connection.close()

                response = connection.getresponse()
                require(response.status == 200, f"{path}: {response.read()!r}")
                index = response.headers["X-Consul-Index"]

        with ThreadPoolExecutor(WATCHERS) as pool:
            watchers = [pool.submit(watch, service) for service in range(WATCHERS)]
            try:
                yield
            finally:
                ended.set()
        for watcher in watchers:
            watcher.result()


def gossip_bytes() -> int:
    lines = Path("/proc/net/netstat").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("IpExt:"))
    return int(values[names.index("OutOctets")])
