"""Takes large sets and hashes from Valkey into the store, through a backup, and out again."""

import contextlib
import json

from tests.harness import Agent, require
from tests.redis.comparison import Command, Connection, agree
from tests.redis.servers import start_valkey

NAMES = [b"name:%d" % n for n in range(3000)]
# One slot has them all, so that one page of a backup meets several.
HASH, SET, LONG = b"{large}hash", b"{large}set", b"{large}long"
FILL = [
    [b"HSET", HASH, *(word for name in NAMES for word in (name, name * 40))],
    [b"SADD", SET, *NAMES],
    [b"HSET", LONG, b"a", b"a" * 400_000, b"b", b"b" * 400_000],
    [b"EXPIRE", HASH, b"9000"],
]
CHANGES = [[b"HDEL", HASH, *NAMES[:3]], [b"HINCRBY", HASH, b"n", b"2"], [b"SREM", SET, NAMES[7]]]
READS = [
    *([name, HASH] for name in [b"HGETALL", b"HLEN", b"TTL", b"TYPE", b"GET"]),
    *([name, SET] for name in [b"SMEMBERS", b"SCARD", b"SUNION"]),
    [b"HGETALL", LONG],
    [b"HMGET", HASH, *NAMES[:40]],
    [b"SMISMEMBER", SET, *NAMES[:40]],
    [b"EVAL", b"return redis.call('hlen', KEYS[1])", b"1", HASH],
    [b"KEYS", b"{large}*"],
]


def scanned(connection: Connection) -> list[bytes]:
    cursor, names = b"0", list[bytes]()
    for _ in range(100):
        command = [b"HSCAN", HASH, cursor, b"COUNT", b"200", b"NOVALUES"]
        [(_, [(_, cursor), (_, page)])] = connection.ask([command])
        require(len(page) < 400, f"a page has {len(page)} fields")
        names += [name for _, name in page]
        if cursor == b"0":
            return sorted(names)
    raise SystemExit("FAILED: HSCAN does not end")


def check_large_values(agent: Agent, port: int) -> None:
    def compare(commands: list[Command]) -> None:
        for command in commands:
            [our], [their] = ours.ask([command]), theirs.ask([command])
            require(agree(command, our, their, 60), f"{command[:2]}: {str(our)[:200]}")

    valkey, source = start_valkey()
    ours, theirs = Connection(port, 2), Connection(source, 2)
    with contextlib.closing(ours), contextlib.closing(theirs):
        theirs.ask(FILL)
        assert agent.run(f"store import --from redis://127.0.0.1:{source}") == "imported 3 keys\n"
        compare([*CHANGES, *READS])
        assert scanned(ours) == sorted([*NAMES[3:], b"n"])
        assert len(json.loads(agent.send("GET", "/v1/tidings/store/%7Blarge%7Dhash"))) == 2998
        agent.run("store backup large.store")
        ours.ask([[b"DEL", SET, LONG], [b"HSET", HASH, b"later", b"v"], [b"PERSIST", HASH]])
        agent.run("store restore large.store")
        compare(READS)
    valkey.stop()
    print("large sets and hashes survive an import and a backup", flush=True)
