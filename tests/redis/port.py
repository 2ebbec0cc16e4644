"""Compares the Redis port with a real Valkey, and runs unmodified clients of Redis against it.

Three agents have a store, and a fourth passes requests on. SOAK=1 compares fifty times as many
commands.
"""

import contextlib
import os
import subprocess
import sys
from pathlib import Path

from tests.harness import Cluster, Process, free_port, peers, wait
from tests.redis.comparison import Connection, compare

HERE = Path(__file__).parent
SEEDS = 400 if os.environ.get("SOAK") else 8
COMMANDS = 400
TOKEN = "only-for-this-test"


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


def start(cluster: Cluster) -> list[int]:
    """Returns the Redis ports. The last is that of the agent without a store."""
    ports = [free_port() for _ in range(4)]
    for name, port in zip("abcd", ports, strict=True):
        flags = ["--redis", f"127.0.0.1:{port}"] + (["--store", "--voter"] if name != "d" else [])
        cluster.add(name, *flags)

    def succeeds(words: str) -> bool:
        return not cluster.agents["a"].attempt(words, seconds=60).returncode

    def has_ring() -> bool:
        succeeds("ring commit")
        return all("cluster_size:3" in str(ask(port, b"CLUSTER", b"INFO")) for port in ports)

    wait("the Raft log exists", lambda: succeeds("consensus init a b c"))
    wait("all agents know a ring of three", has_ring)
    wait("all agents can read", lambda: all(ask(it, b"EXISTS", b"k") == b"0" for it in ports))
    return ports


def compare_with_valkey(ports: list[int]) -> None:
    port = free_port()
    command = [peers.path("valkey-server"), "--bind", "127.0.0.1", "--port", port, "--save", ""]
    Process("valkey", command)
    wait("Valkey answers", lambda: ask(port, b"PING") == b"PONG")
    for seed in range(SEEDS):
        compare(ports[seed // 2 % len(ports)], port, seed, COMMANDS)
        if seed % 20 == 19:
            print(f"{seed + 1} of {SEEDS} sequences agree", flush=True)
    wait("DBSIZE agrees", lambda: ask(ports[0], b"DBSIZE") == ask(port, b"DBSIZE"))
    print(f"{SEEDS} sequences of {COMMANDS} commands get the replies of Valkey", flush=True)


def use_tools(port: int) -> None:
    cli = [peers.path("valkey-cli"), "-h", "127.0.0.1", "-p", port]
    for mode in ["-2", "-3", "-c"]:
        lines = run(*cli, mode, text=f"set cli{mode} 'a b'\nget cli{mode}\n").splitlines()
        assert lines == ["OK", "a b"], lines
    assert "errors: 0, replies: 50" in run(*cli, "--pipe", text="INCR cli-count\r\n" * 50)
    assert len(run(*cli, "--scan", "--pattern", "cli-*").split()) == 4
    benchmark = [peers.path("valkey-benchmark"), *cli[1:], "-n", 200, "-c", 6, "-r", 1000, "--csv"]
    # It exits with an error at the first reply that is one.
    for flags, tests in [([], "ping,set,get,incr,sadd,hset"), (["-P", 8], "set,get,mset")]:
        assert '"GET"' in run(*benchmark, *flags, "-t", tests)
    assert '"GET"' in run(*benchmark, "--cluster", "-t", "set,get")
    print("valkey-cli and valkey-benchmark work", flush=True)


def main() -> None:
    with Cluster() as cluster:
        ports = start(cluster)
        compare_with_valkey(ports)
        run(sys.executable, HERE / "library.py", ports[0], TOKEN)
        print("redis-py works, plain and in cluster mode", flush=True)
        run("node", HERE / "libraries.js", ports[3], ports[1], TOKEN)
        print("ioredis works, plain and in cluster mode, and so does express-session", flush=True)
        use_tools(ports[0])


main()
