"""Compares the CPU time of a read and a write of each type and size with that of the peers."""

import random
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from beside_peers import progress
from rounds import Plan, row
from stores import KVROCKS_VERSION, VALKEY_VERSION, Kvrocks, Node, Store, Tidings, Valkey

from tests.harness import usage

CLIENTS, DEPTH = 8, 100
# On both sides of the sizes at which a record is remembered, mapped, or split into pieces.
BYTES = {100: 2000, 10_000: 500, 100_000: 100, 1_000_000: 16}  # with the number of keys
ELEMENTS = [10, 250, 300, 1000, 10_000]
COLLECTIONS = 16
RANDOM = random.Random(1)
Command = list[bytes]


class Work(NamedTuple):
    """In its words, `$k` is one of the keys, `$e` one of the elements, and `$v` a new value."""

    words: str
    size: str
    keys: int
    elements: int = 1
    value_bytes: int = 20
    depth: int = 1

    @property
    def verb(self) -> str:
        return self.words.split()[0]

    @property
    def title(self) -> str:
        verbs = " and ".join(f"`{part.split()[0]}`" for part in self.words.split(";"))
        return verbs + (" that writes" if "incr" in self.words else "")

    @property
    def writes(self) -> bool:
        return self.verb in ("SET", "INCR", "HSET", "SADD", "ZINCRBY") or "incr" in self.words

    def commands(self) -> list[Command]:
        key, element = RANDOM.randrange(self.keys), RANDOM.randrange(self.elements)
        text = self.words.replace("$k", str(key)).replace("$e", name(element)).encode()
        value = RANDOM.randbytes(self.value_bytes)
        return [[value if it == b"$v" else it for it in part.split()] for part in text.split(b";")]


class Client:
    def __init__(self, node: Node, stack: ExitStack) -> None:
        address = ("127.0.0.1", node.redis_port)
        self.socket = stack.enter_context(socket.create_connection(address, 60))
        self.replies = self.socket.makefile("rb")

    def send(self, commands: list[Command]) -> int:
        def encoded(words: Command) -> bytes:
            return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(w), w) for w in words)

        self.socket.sendall(b"".join(map(encoded, commands)))
        return len(commands)

    def read(self, replies: int) -> None:
        """An error or a miss ends the run, because it would be cheaper than the work."""
        while replies:
            line = self.replies.readline()
            replies -= 1
            if line[:1] not in (b"+", b":", b"$", b"*") or line[1:] == b"-1\r\n":
                raise SystemExit(f"FAILED: a server has answered {line!r}")
            if line[:1] == b"$":
                self.replies.read(int(line[1:]) + 2)
            elif line[:1] == b"*":
                replies += int(line[1:])


def name(element: int) -> str:
    return f"field:{element:014}"


def all_work() -> Iterator[Work]:
    for size, keys in BYTES.items():
        for words in (f"SET v{size}:$k $v", f"GET v{size}:$k"):
            for depth in (1, DEPTH) if size <= 10_000 else (1,):
                yield Work(words, f"{size:,} bytes", keys, value_bytes=size, depth=depth)
    script = "EVAL return(redis.call('{}',KEYS[1])) 1 {}:$k"
    for words in ("INCR n:$k", script.format("incr", "n"), script.format("get", "v100")):
        for depth in (1, DEPTH):
            yield Work(words, "", BYTES[100], depth=depth)
    for size in ELEMENTS:
        h, s, z = (f"{kind}{size}:$k" for kind in "hsz")
        single = [f"HSET {h} $e $v", f"HGET {h} $e", f"SADD {s} x$e;SREM {s} x$e"]
        single += [f"SISMEMBER {s} $e"]
        others = [f"HGETALL {h}", f"SMEMBERS {s}"]
        if 10 < size <= 1000:
            others += [f"HSET {h} $e $v;HGETALL {h}"]
        if size <= 1000:
            others += [f"ZINCRBY {z} 1 $e", f"ZSCORE {z} $e", f"ZRANGE {z} 0 9"]
        for words in single + others:
            for depth in (1, DEPTH) if words in single and size in (250, 1000) else (1,):
                yield Work(words, f"{size:,} elements", COLLECTIONS, size, depth=depth)
    for verb in ("PUBLISH", "SPUBLISH"):
        for depth in (1, DEPTH):
            yield Work(f"{verb} news $v", "100 bytes", 1, value_bytes=100, depth=depth)


def filling() -> Iterator[list[Command]]:
    for size, keys in BYTES.items():
        for first in range(0, keys, 16):
            some = range(first, first + 16)
            yield [[b"SET", b"v%d:%d" % (size, key), RANDOM.randbytes(size)] for key in some]
    for size in ELEMENTS:
        for first in range(0, size, 500):
            names = [name(it) for it in range(first, min(first + 500, size))]
            lines = [f"HSET h{size}:$k " + " ".join(f"{it} {it}" for it in names)]
            lines += [f"SADD s{size}:$k " + " ".join(names)]
            if size <= 1000:
                lines += [f"ZADD z{size}:$k " + " ".join(f"1 {it}" for it in names)]
            for line in lines:
                yield [line.replace("$k", str(key)).encode().split() for key in range(COLLECTIONS)]


def subscribe(store: Store, stack: ExitStack) -> None:
    """One subscriber of each kind reads at the last node until its connection ends."""

    def drain(client: Client) -> None:
        client.socket.settimeout(None)
        while client.socket.recv(1 << 20):
            pass

    for verb in (b"SUBSCRIBE", b"SSUBSCRIBE"):
        client = Client(store.nodes[-1], stack)
        client.read(client.send([[verb, b"news"]]))
        stack.callback(client.socket.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=drain, args=[client], daemon=True).start()


def cpu_when_idle(store: Store) -> float:
    """A write leaves work behind, such as compaction, which must not count for the next row."""
    seconds = -1.0
    for _ in range(50):
        before, seconds = seconds, sum(usage.cpu_seconds(node.pid) for node in store.nodes)
        if seconds - before < 0.015:
            break
        time.sleep(0.15)
    return seconds


def microseconds(store: Store, clients: list[Client], work: Work, seconds: float) -> float:
    waits = [[b"WAIT", b"1", b"0"]] if work.writes and isinstance(store, Kvrocks) else []
    if work.verb in ("HGETALL", "SMEMBERS"):
        for client in clients[: len(store.nodes)]:
            for key in range(work.keys):
                client.read(client.send([work.words.replace("$k", str(key)).encode().split()]))

    before = cpu_when_idle(store)
    count, until = 0, time.monotonic() + seconds
    while time.monotonic() < until:
        batches = [[it for _ in range(work.depth) for it in work.commands()] for _ in clients]
        sent = [client.send(batch + waits) for client, batch in zip(clients, batches, strict=True)]
        for client, replies in zip(clients, sent, strict=True):
            client.read(replies)
        count += sum(map(len, batches))
    return (cpu_when_idle(store) - before) * 1e6 / count


def width(plan: Plan, root: Path, stack: ExitStack) -> str:
    ours, kvrocks, valkey = Tidings(3, root, stack), Kvrocks(root, stack, 3), Valkey(3, root, stack)
    kvrocks.flush_each_write()
    clients: dict[Store, list[Client]] = {}
    for store in (ours, kvrocks, valkey):
        nodes = store.entrances()
        clients[store] = [Client(nodes[at % len(nodes)], stack) for at in range(CLIENTS)]
    for store in (ours, kvrocks):
        progress(f"filling {store.name}")
        for commands in filling():
            clients[store][0].read(clients[store][0].send(commands))
        store.settle()
    for store in (ours, valkey):
        subscribe(store, stack)

    rows, seconds = [], plan.round_seconds / 4
    for work in all_work():
        peer = valkey if "PUBLISH" in work.verb else kvrocks
        own, other = (microseconds(it, clients[it], work, seconds) for it in (ours, peer))
        cells = [f"{own:,.0f}", f"{other:,.0f}", f"{own / other:.1f}"]
        rows.append(row(work.title, work.size, "yes" if work.depth > 1 else "", *cells))
        progress(rows[-1])
    table = "\n".join(rows)
    return f"""\
| command | size | pipelined | µs of CPU, Tidings | µs of CPU, peer | ratio |
|---|--:|---|--:|--:|--:|
{table}

The cells are the CPU time of all three servers for one command, over {seconds:g} s of load. \
{CLIENTS} clients each send one command, or a pipeline of {DEPTH}, and then all read their replies.
They choose among {COLLECTIONS} hashes, sets or sorted sets of each size, or among 16 to 2,000 \
strings. A row with two commands has their mean. An error or a miss ends the run.
On a shared host, a ratio can differ by a factor of two or more between runs.

Each member remembers the split values that it has lately read whole, and each was read once \
before the rows of `HGETALL` and `SMEMBERS`. After an `HSET`, the pieces have to be read again.

The peer is Kvrocks {KVROCKS_VERSION} with two replicas. Each flushes every write, and a client \
ends its writes with `WAIT 1 0`. For messages it is Valkey {VALKEY_VERSION} with two replicas, \
and one subscriber reads at the last node.
"""
