"""Agents of Consul and of Tidings on loopback, and the CPU time that they use."""

import http.client
import json
import signal
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from tests import harness
from tests.harness import Process, free_port, real_consul, usage, wait


class Agent:
    def __init__(self, name: str) -> None:
        self.name, self.pid = name, 0
        self.http, self.dns, self.gossip = free_port(), free_port(), free_port()
        self.connection = http.client.HTTPConnection("127.0.0.1", self.http, timeout=60)

    def put(self, path: str, body: object = None) -> None:
        self.connection.request("PUT", path, None if body is None else json.dumps(body).encode())
        response = self.connection.getresponse()
        text = response.read().decode()
        if response.status != 200:
            raise SystemExit(f"FAILED: PUT {path} at {self.name}: {response.status} {text}")

    def get(self, path: str) -> Any:
        """The JSON at a path, or an empty list if the agent has none yet."""
        try:
            self.connection.request("GET", path)
            response = self.connection.getresponse()
            body = response.read()
            return json.loads(body) if response.status == 200 else []
        except OSError:
            return []
        finally:
            self.connection.close()  # an agent may close a connection that stays idle

    def cpu_seconds(self) -> float:
        return usage.cpu_seconds(self.pid)


@contextmanager
def cluster(system: str, size: int, disk: bool = True) -> Iterator[list[Agent]]:
    """Runs agents of "Tidings", or servers of "Consul", with their default settings."""
    agents = [Agent(f"n{number}") for number in range(1, size + 1)]
    with ExitStack() as stack:
        for agent in agents:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            if system == "Consul":
                command = consul(agent, agents, directory)
            else:
                command = tidings(agent, agents[0], directory if disk else None)
            process = Process(f"bench-{system}-{agent.name}", command)
            stack.callback(process.stop, signal.SIGKILL)
            agent.pid = process.process.pid
        for agent in agents:
            wait(f"{system} is ready", lambda one=agent: len(one.get("/v1/catalog/nodes")) == size)
        yield agents


def consul(agent: Agent, agents: list[Agent], directory: Path) -> list[str]:
    ports = {"http": agent.http, "dns": agent.dns, "serf_lan": agent.gossip}
    settings = {
        "node_name": agent.name,
        "bind_addr": "127.0.0.1",
        "ports": {**ports, "server": free_port(), "serf_wan": -1},
        "server": True,
        "bootstrap_expect": len(agents),
        "retry_join": [f"127.0.0.1:{agents[0].gossip}"],
        "retry_interval": "1s",
        # Tidings adds no such records, and both systems must send the same data.
        "dns_config": {"enable_additional_node_meta_txt": False},
        # With shorter timeouts, servers under this load may lose their leader.
        "performance": {"raft_multiplier": 5},
    }
    return real_consul.command(directory, settings)


def tidings(agent: Agent, first: Agent, directory: Path | None) -> list[str]:
    ports = {"http": agent.http, "dns": agent.dns, "bind": agent.gossip}
    flags = [f"--{flag}=127.0.0.1:{port}" for flag, port in ports.items()]
    flags += [f"--name={agent.name}"]
    flags += [] if agent is first else [f"--join=127.0.0.1:{first.gossip}"]
    program = harness.Agent(agent.name, flags=flags, bare=True, data_dir=directory)
    return program.command()
