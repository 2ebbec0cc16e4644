"""While some keys lack a quorum, no error reply makes a stock client repeat an applied INCR."""

import contextlib
import sys
from pathlib import Path

from tests.harness import Cluster, require, wait
from tests.redis.comparison import Connection
from tests.redis.servers import ask, run, start

CALLS = 20
REDIS_PY = """
import contextlib, sys, redis
port, calls, lost, kept = sys.argv[1:]
client = redis.Redis("127.0.0.1", int(port))
for _ in range(int(calls)):
    with contextlib.suppress(redis.ResponseError):
        client.pipeline(transaction=False).incr(lost).incr(kept).execute()
"""


def go_redis(port: int, lost: str, kept: str) -> None:
    """It sends a pipeline up to three more times if the first reply is one of these errors."""
    repeated = (b"LOADING", b"READONLY", b"CLUSTERDOWN", b"TRYAGAIN", b"MASTERDOWN", b"NOREPLICAS")
    with contextlib.closing(Connection(port, 2)) as connection:
        for _ in range(CALLS):
            for _attempt in range(4):
                kind, text = connection.ask([[b"INCR", key.encode()] for key in [lost, kept]])[0]
                if kind != b"-" or not text.startswith(repeated):
                    break


def main() -> None:
    with Cluster() as cluster:
        port = start(cluster, "abcd")[0]
        cluster.kill("cd")

        def have_failed() -> bool:
            members = cluster.agents["a"].ask("GET", "/v1/tidings/members")
            return sum(member["status"] == "failed" for member in members) == 2

        wait("both members are listed as failed", have_failed)
        tags = {ask(port, b"INCR", b"%d" % tag) == b"1": tag for tag in range(50)}
        lost, script = str(tags[False]), Path(__file__).with_suffix(".js")

        for client in ["go-redis", "redis-py", "ioredis", "redis"]:
            kept = f"{{{tags[True]}}}{client}"
            if client == "go-redis":
                go_redis(port, lost, kept)
            elif client == "redis-py":
                run(sys.executable, "-c", REDIS_PY, port, CALLS, lost, kept)
            else:
                run("node", script, client, port, CALLS, lost, kept)
            count = ask(port, b"GET", kept.encode())
            require(count == b"%d" % CALLS, f"{client}: {count!r} after {CALLS} calls")
    print("redis-py, ioredis, node-redis and the rule of go-redis count each call once")


if __name__ == "__main__":
    main()
