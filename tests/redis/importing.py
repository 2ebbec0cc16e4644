"""Imports a real Valkey with `tidings store import`, and flushes the store again."""

import contextlib
import os
import re
import time
from unittest import mock

from tests.harness import Agent, free_port, require, wait
from tests.redis.comparison import Connection, Reply, agree
from tests.redis.servers import start_valkey

TLS = "--from-ca-file tls.pem --from-cert-file tls.pem --from-key-file tls.key"
PLAIN = [b"plain:%d" % n for n in range(600)]
LARGE = [b"large:%d" % n for n in range(3)]
FIT = [
    *(b"SET %s %s" % (key, key) for key in PLAIN),
    *(b"SETRANGE %s 1572863 x" % key for key in LARGE),
    *b"SET taken theirs,SET  ,SELECT 15,SET taken \0\xff\r\n EX 5000,SADD \xff c a b".split(b","),
    *b"HSET hash z 1 a 2,EXPIRE hash 9000,ZADD scores 1.5 b -inf a".split(b","),
]
UNFIT = b"""RPUSH list a,ZADD zset 1 %s,SETRANGE huge 1572864 x,HSET fading f v,\
HEXPIRE fading 900 FIELDS 1 f,HSET wide a v b %s,SELECT 16,SET far v""" % ((b"v" * 600_000,) * 2)
READS = [
    b"SELECT 0",
    b" ".join([b"MGET", *PLAIN, *LARGE, b"", b"taken"]),
    *b"TTL taken,SELECT 15,GET taken,PTTL taken,SMEMBERS \xff,HGETALL hash,PTTL hash".split(b","),
    b"ZRANGE scores 0 -1 WITHSCORES",
]


def send(port: int, *lines: bytes) -> list[Reply]:
    with contextlib.closing(Connection(port, 2)) as connection:
        commands = [line.split(b" ") for line in [b"AUTH p@ss", *lines]]
        replies = connection.ask(commands)[1:]
    require(all(kind != b"-" for kind, _ in replies), f"an error among {replies}")
    return replies


def check_import(agent: Agent, port: int) -> None:
    """`tls.pem` and `tls.key` must exist."""

    def fails(flags: str, expected: str) -> str:
        done = agent.attempt(f"store import --from {flags}")
        require(done.returncode and expected in done.stderr, f"{flags}: {done}")
        return str(done.stderr)

    secure, began = free_port(), time.monotonic()
    files = "--tls-cert-file tls.pem --tls-key-file tls.key --tls-ca-cert-file tls.pem"
    flags = f"--requirepass p@ss --databases 17 --tls-port {secure} {files}"
    valkey, source = start_valkey(*flags.split())
    send(source, *FIT)
    send(port, b"FLUSHALL", b"SET taken ours")
    fails(f"redis://127.0.0.1:{source}", "REDISCLI_AUTH")
    assert "mistyped" not in fails(f"redis://:mistyped@127.0.0.1:{source}", "WRONGPASS")
    fails(f"rediss://127.0.0.1:{secure}", "certificate")
    url = f"redis://default:p%40ss@127.0.0.1:{source}"
    assert '"taken": the store has another' in fails(url, "imported 608 keys, but not the 1 ")
    assert send(port, b"GET taken") == [(b"$", b"ours")]
    with mock.patch.dict(os.environ, REDISCLI_AUTH="p@ss"):
        done = agent.run(f"store import --replace --from rediss://127.0.0.1:{secure} {TLS}")
    assert done == "imported 609 keys\n", done
    for line, ours, theirs in zip(READS, send(port, *READS), send(source, *READS), strict=True):
        require(agree(line.split(), ours, theirs, time.monotonic() - began), f"{line!r} differs")

    send(source, b"SELECT 15", *UNFIT.split(b","))
    named = re.findall(r'key "(\w+)" of database', fails(url, "609 keys, but not the 6 "))
    assert sorted(named) == ["fading", "far", "huge", "list", "wide", "zset"], named
    assert len(send(port, b"KEYS *")[0][1]) == 605
    assert send(port, b"FLUSHALL", b"KEYS *", b"SELECT 15", b"KEYS *")[1::2] == [(b"*", [])] * 2
    valkey.stop()

    flags = f"--requirepass p@ss --cluster-enabled yes --cluster-port {free_port()}"
    valkey, source = start_valkey(*flags.split())
    send(source, b"CLUSTER ADDSLOTSRANGE 0 16383")
    fails(f"redis://:p%40ss@127.0.0.1:{source}", "--shard")
    wait("the cluster is up", lambda: b"state:ok" in send(source, b"CLUSTER INFO")[0][1])
    send(source, b"SET sharded v")
    agent.run(f"store import --shard --from redis://:p%40ss@127.0.0.1:{source}")
    assert send(port, b"GET sharded") == [(b"$", b"v")]
    valkey.stop()
    print("an import copies the keys of Valkey, and names those that do not fit", flush=True)
