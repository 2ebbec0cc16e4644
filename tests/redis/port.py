"""Compares the Redis port with a real Valkey, and runs unmodified clients of Redis against it.

Three agents have a store, and a fourth passes requests on. SOAK=1 compares fifty times as many
commands. The first run installs Valkey and the clients into target/clients.
"""

import contextlib
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.harness.support import INSTALLED, TIDINGS, Agent, Process, call, free_port, once, wait
from tests.redis.comparison import Connection, compare

HERE = Path(__file__).parent
VALKEY = INSTALLED / "valkey-9.1.0"
NPM = ["ioredis@6", "redis@6", "express@5", "express-session@1", "connect-redis@9"]
SEEDS = 400 if os.environ.get("SOAK") else 8
COMMANDS = 400
TOKEN = "only-for-this-test"


def install() -> None:
    def valkey(to: Path) -> None:
        if not shutil.which("micromamba"):
            raise SystemExit(f"FAILED: install micromamba, or put Valkey into {VALKEY}/bin")
        to.rmdir()  # micromamba makes the directory itself
        create = ["micromamba", "create", "--quiet", "--yes", "--prefix", to]
        call([*create, "--channel", "conda-forge", "valkey-server=9.1.0"])

    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--root-user-action=ignore"]
    makers = {
        VALKEY.name: valkey,
        "redis-py": lambda to: call([*pip, "--target", to, "redis==8.*"]),
        "redis-npm": lambda to: call(["npm", "install", "--silent", "--prefix", to, *NPM]),
    }
    with ThreadPoolExecutor() as pool:
        list(pool.map(once, makers, makers.values()))


def run(*command: object, text: str = "") -> str:
    paths = {"PYTHONPATH": "redis-py", "NODE_PATH": "redis-npm/node_modules"}
    env = {**os.environ, **{name: str(INSTALLED / path) for name, path in paths.items()}}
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


def start(stack: contextlib.ExitStack) -> list[int]:
    """Returns the Redis ports. The last is that of the agent without a store."""
    ports = [free_port() for _ in range(4)]
    agents: list[Agent] = []
    for name, port in zip("abcd", ports, strict=True):
        flags = ["--redis", f"127.0.0.1:{port}"] + (["--store", "--voter"] if name != "d" else [])
        agents.append(Agent(name, agents[0] if agents else None, flags))
        stack.callback(shutil.rmtree, agents[-1].data)
        stack.callback(agents[-1].process.process.wait)
        stack.callback(agents[-1].process.process.kill)

    def succeeds(*words: str) -> bool:
        command = [str(TIDINGS), "--http-addr", f"http://{agents[0].http}", *words]
        return not subprocess.run(command, capture_output=True, timeout=60, check=False).returncode

    def has_ring() -> bool:
        succeeds("ring", "commit")
        return all("cluster_size:3" in str(ask(port, b"CLUSTER", b"INFO")) for port in ports)

    wait("the Raft log exists", lambda: succeeds("consensus", "init", "a", "b", "c"))
    wait("all agents know a ring of three", has_ring)
    wait("all agents can read", lambda: all(ask(it, b"EXISTS", b"k") == b"0" for it in ports))
    return ports


def compare_with_valkey(stack: contextlib.ExitStack, ports: list[int]) -> None:
    port = free_port()
    command = [VALKEY / "bin/valkey-server", "--bind", "127.0.0.1", "--port", port, "--save", ""]
    stack.callback(Process("valkey", command, cwd=VALKEY).stop)
    wait("Valkey answers", lambda: ask(port, b"PING") == b"PONG")
    for seed in range(SEEDS):
        compare(ports[seed // 2 % len(ports)], port, seed, COMMANDS)
        if seed % 20 == 19:
            print(f"{seed + 1} of {SEEDS} sequences agree", flush=True)
    wait("DBSIZE agrees", lambda: ask(ports[0], b"DBSIZE") == ask(port, b"DBSIZE"))
    print(f"{SEEDS} sequences of {COMMANDS} commands get the replies of Valkey", flush=True)


def use_tools(port: int) -> None:
    cli = [VALKEY / "bin/valkey-cli", "-h", "127.0.0.1", "-p", port]
    for mode in ["-2", "-3", "-c"]:
        lines = run(*cli, mode, text=f"set cli{mode} 'a b'\nget cli{mode}\n").splitlines()
        assert lines == ["OK", "a b"], lines
    assert "errors: 0, replies: 50" in run(*cli, "--pipe", text="INCR cli-count\r\n" * 50)
    assert len(run(*cli, "--scan", "--pattern", "cli-*").split()) == 4
    benchmark = [VALKEY / "bin/valkey-benchmark", *cli[1:], "-n", 200, "-c", 6, "-r", 1000, "--csv"]
    # It exits with an error at the first reply that is one.
    for flags, tests in [([], "ping,set,get,incr,sadd,hset"), (["-P", 8], "set,get,mset")]:
        assert '"GET"' in run(*benchmark, *flags, "-t", tests)
    assert '"GET"' in run(*benchmark, "--cluster", "-t", "set,get")
    print("valkey-cli and valkey-benchmark work", flush=True)


def main() -> None:
    install()
    with contextlib.ExitStack() as stack:
        ports = start(stack)
        compare_with_valkey(stack, ports)
        run(sys.executable, HERE / "library.py", ports[0], TOKEN)
        print("redis-py works, plain and in cluster mode", flush=True)
        run("node", HERE / "libraries.js", ports[3], ports[1], TOKEN)
        print("ioredis works, plain and in cluster mode, and so does express-session", flush=True)
        use_tools(ports[0])


main()
