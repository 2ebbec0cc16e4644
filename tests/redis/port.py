"""Compares the Redis port with a real Valkey, and runs unmodified clients of Redis against it.

Three agents have a store, and a fourth passes requests on. SOAK=1 compares fifty times as many
commands.
"""

import os
import re
import sys
from pathlib import Path

from tests.harness import Agent, Cluster, peers, wait
from tests.redis import monitoring
from tests.redis.channels import compare_channels
from tests.redis.comparison import compare
from tests.redis.importing import check_import
from tests.redis.large import check_large_values
from tests.redis.servers import ask, refusals, run, start, start_valkey
from tests.redis.users import compare_users

HERE = Path(__file__).parent
SEEDS = 400 if os.environ.get("SOAK") else 8
COMMANDS = 600
TOKEN = "only-for-this-test"


def compare_with_valkey(ports: list[int], port: int) -> None:
    for seed in range(SEEDS):
        compare(ports[seed // 2 % len(ports)], port, seed, COMMANDS)
        compare_channels(ports, port, seed, COMMANDS // 6)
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


def tls_flags() -> list[str]:
    """One certificate serves as the authority, for the agents and for the clients."""
    words = """req -x509 -newkey rsa:2048 -nodes -subj /CN=test -out tls.pem -keyout tls.key
        -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"""
    run("openssl", *words.split())
    files = ["--tls-cert-file=tls.pem", "--tls-key-file=tls.key", "--tls-ca-file=tls.pem"]
    return ["--redis-tls=127.0.0.1:0", "--tls-verify-clients", *files]


def use_tls(agent: Agent) -> None:
    [port] = re.findall(r"redis_tls=127.0.0.1:(\d+)", agent.process.log.read_text())
    run(sys.executable, HERE / "secure.py", port, "tls.pem", "tls.key")
    flags = f"-h 127.0.0.1 -p {port} --tls --cacert tls.pem --cert tls.pem --key tls.key"
    assert run(peers.path("valkey-cli"), *flags.split(), "get", "tls:7") == "7\n"
    print("redis-py in cluster mode and valkey-cli work with TLS", flush=True)


def main() -> None:
    with Cluster() as cluster:
        alarmed = monitoring.raise_alarm()  # it has time to end during the other tests
        ports, (_, valkey) = start(cluster, "abc", *tls_flags()), start_valkey()
        monitoring.compare_numbers(ports[3], valkey)
        assert not refusals(cluster.agents["d"]) and not monitoring.alarm(cluster.agents["d"])
        compare_with_valkey(ports, valkey)
        before = refusals(*cluster.agents.values())
        run(sys.executable, HERE / "library.py", ports[0], TOKEN)
        print("redis-py works, plain and in cluster mode", flush=True)
        run("node", HERE / "libraries.js", ports[3], ports[1], TOKEN)
        print("ioredis works, plain and in cluster mode, and so does express-session", flush=True)
        use_tools(ports[0])
        use_tls(cluster.agents["d"])
        refused = refusals(*cluster.agents.values()) - before
        assert set(refused) == {"LPUSH"}, f"the clients have sent only these: {refused}"
        check_import(cluster.agents["d"], ports[0])
        check_large_values(cluster.agents["d"], ports[0])
        compare_users(5 * SEEDS)
        monitoring.wait_for_end(alarmed)


main()
