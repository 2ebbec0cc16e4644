"""Starts agents and Valkey, and runs clients against them."""

import contextlib
import os
import re
import subprocess
from collections import Counter

from tests.harness import TIDINGS, Agent, Cluster, Process, free_port, peers, wait
from tests.redis.comparison import Connection


def run(*command: object, text: str = "") -> str:
    env = {**os.environ, "PYTHONPATH": str(peers.folder("redis-py"))}
    env["NODE_PATH"] = str(peers.folder("redis-npm") / "node_modules")
    words = list(map(str, command))
    done = subprocess.run(
        words, input=text, env=env, text=True, capture_output=True, timeout=120, check=False
    )
    if done.returncode:
        raise SystemExit(f"FAILED: {' '.join(words)}\n{done.stdout}{done.stderr}")
    return done.stdout


def ask(port: int, *words: bytes) -> object:
    try:
        with contextlib.closing(Connection(port, 2)) as connection:
            return connection.ask([list(words)])[0][1]
    except OSError:
        return None


def start(cluster: Cluster, members: str, *more: str, previous: str = "") -> list[int]:
    """Returns the Redis ports of the agents a to d, of which `members` have a store.

    Those in `previous` run PREVIOUS_BIN.
    """
    ports = [free_port() for _ in range(4)]
    for name, port in zip("abcd", ports, strict=True):
        flags = ["--redis", f"127.0.0.1:{port}"] + (["--store"] if name in members else [])
        binary = os.environ["PREVIOUS_BIN"] if name in previous else TIDINGS
        cluster.add(name, *flags, *(["--voter"] if name != "d" else []), *more, binary=binary)

    def succeeds(words: str) -> bool:
        return not cluster.agents["a"].attempt(words, seconds=60).returncode

    def has_ring() -> bool:
        succeeds("ring commit")
        size = f"cluster_size:{len(members)}"
        return all(size in str(ask(port, b"CLUSTER", b"INFO")) for port in ports)

    wait("the Raft log exists", lambda: succeeds("consensus init a b c"))
    wait("all agents know the ring", has_ring)
    wait("all agents can read", lambda: all(ask(it, b"EXISTS", b"k") == b"0" for it in ports))
    return ports


def start_valkey(*flags: object) -> tuple[Process, int]:
    port = free_port()
    command = [peers.path("valkey-server"), "--bind", "127.0.0.1", "--port", port, "--save", ""]
    process = Process(f"valkey-{port}", [*command, *flags])
    wait("Valkey answers", lambda: ask(port, b"PING") is not None)
    return process, port


def refusals(*agents: Agent) -> Counter[str]:
    """The refused commands that are no probes."""
    pattern = r'tidings_redis_refused_total\{command="(.*)",probe="false"\} (\d+)'
    counts = Counter[str]()
    for agent in agents:
        for command, count in re.findall(pattern, agent.send("GET", "/metrics")):
            counts[command] += int(count)
    return counts
