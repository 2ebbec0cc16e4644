"""Clients that write and read strings, counters, sets and hashes, and record what they see."""

import io
import itertools
import random
import socket
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext
from typing import Any, NamedTuple

from tests.harness import network_of

from .history import TWICE, Outcome, Read, Write

PORT = 6379
TICK = 0.1  # all clients send at the same moments, so that their requests overlap
KEY_SECONDS = 2  # then other keys are busy; an unknown outcome excuses little beyond its own key
PATIENCE = 15  # longer than any pause of an agent
READS = {"string": "GET", "counter": "GET", "set": "SMEMBERS", "hash": "HGETALL"}
# The nth increment of a counter adds STEP ** n, so its digits show how often each has counted.
STEP, INCREMENTS = 4, 31
# The upgrade also sends this load to earlier releases.
OLD_REFUSALS = ("NOQUORUM", "ERR the store has no layout", "ERR this node coordinates too many")
REFUSALS = ("NOREPLICAS", "OOM", "TRYAGAIN", "UNAVAILABLE", *OLD_REFUSALS)


class ErrorReply(Exception):
    pass


class Entrance(NamedTuple):
    """The Redis port of an agent, in the network of the process `pid` or in our own."""

    name: str
    pid: str | None
    port: int = PORT


class Connection:
    def __init__(self, entrance: Entrance) -> None:
        with network_of(entrance.pid) if entrance.pid else nullcontext():
            self.socket = socket.create_connection(("127.0.0.1", entrance.port), PATIENCE)
        self.replies: io.BufferedReader = self.socket.makefile("rb")

    def call(self, *words: str) -> Any:
        request = f"*{len(words)}\r\n" + "".join(f"${len(it)}\r\n{it}\r\n" for it in words)
        self.socket.sendall(request.encode())
        return self.reply()

    def line(self) -> str:
        line = self.replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the agent has closed the connection")
        return line[:-2].decode()

    def reply(self) -> Any:
        line = self.line()
        if line[0] == "-":
            raise ErrorReply(line[1:])
        if line[0] == "*":
            return [self.reply() for _ in range(int(line[1:]))]
        if line[0] == "$":
            return None if line == "$-1" else self.line()  # no value here has a line break
        return line[1:]

    def read(self, key: str) -> dict[str, str]:
        return cells_of(key, self.call(READS[key.split(":")[0]], key))

    def close(self) -> None:
        self.replies.close()
        self.socket.close()


def cells_of(key: str, reply: Any) -> dict[str, str]:
    if reply is None:
        return {}
    match key.split(":")[0]:
        case "string":
            return {"": reply}
        case "set":
            return dict.fromkeys(reply, "present")
        case "hash":
            return dict(zip(reply[::2], reply[1::2], strict=True))
    digits = {str(n): int(reply) // STEP**n % STEP for n in range(INCREMENTS + 2)}
    return {cell: "once" if digit == 1 else TWICE for cell, digit in digits.items() if digit}


class Workload:
    def __init__(self, entrances: list[Entrance], seed: int) -> None:
        self.writes: list[Write] = []
        self.reads: list[Read] = []
        self.seed, self.began, self.stopping = seed, time.monotonic(), threading.Event()
        self.lock = threading.Lock()
        self.numbers: dict[str, itertools.count[int]] = defaultdict(itertools.count)
        pool = ThreadPoolExecutor(2 * len(entrances))
        self.threads = [pool.submit(self.client, it, n) for n, it in enumerate(2 * entrances)]

    def now(self) -> float:
        return time.monotonic() - self.began

    def client(self, entrance: Entrance, number: int) -> None:
        chance = random.Random(f"{self.seed} {number}")
        while not self.stopping.wait(TICK):
            try:
                connection = Connection(entrance)
            except OSError:  # the agent is down, and nothing was sent
                continue
            try:
                while not self.stopping.wait(TICK - self.now() % TICK):
                    self.request(connection, entrance.name, chance)
            except OSError:  # a write that was under way is recorded as unknown
                continue
            finally:
                connection.close()

    def request(self, connection: Connection, origin: str, chance: random.Random) -> None:
        # Older keys are visited too, also after their tombstones have been removed.
        newest = int(self.now() / KEY_SECONDS)
        age = newest if chance.random() < 0.8 else chance.randint(0, newest)
        key = f"{chance.choice(list(READS))}:{age}"
        words, cell, value = self.choose(key, chance)
        began, outcome = self.now(), Outcome.UNKNOWN
        try:
            if words:
                connection.call(*words)
                outcome = Outcome.ACKNOWLEDGED
            else:
                self.reads.append(Read(key, connection.read(key), began, self.now(), origin))
        except ErrorReply as error:
            if str(error).startswith(REFUSALS):
                outcome = Outcome.REFUSED
            elif not str(error).startswith("UNCERTAIN"):
                raise SystemExit(f"FAILED: {words or key} at {origin}: {error}") from error
        finally:
            if words:
                self.writes.append(Write(key, cell, value, began, self.now(), outcome, origin))

    def choose(self, key: str, chance: random.Random) -> tuple[list[str], str | None, str | None]:
        """A write with its cell and value. Without words, it is a read."""
        kind, roll, name = key.split(":")[0], chance.random(), chance.choice("abcdef")
        if roll < 0.45:
            return [], None, None
        if roll < (0.6 if kind == "string" else 0.48):
            return ["DEL", key], None, None
        with self.lock:
            number = str(next(self.numbers[key]))
        match kind:
            case "string":
                return ["SET", key, number], "", number
            case "counter" if int(number) < INCREMENTS:
                return ["INCRBY", key, str(STEP ** int(number))], number, "once"
            case "set" if roll < 0.7:
                return ["SREM", key, name], name, None
            case "set":
                return ["SADD", key, name], name, "present"
            case "hash" if roll < 0.7:
                return ["HDEL", key, name], name, None
            case "hash":
                return ["HSET", key, name, number], name, number
        return [], None, None

    def final_reads(self, entrance: Entrance, r: int) -> list[Read]:
        """Reads every key that a client has tried to write."""
        reads = []
        with closing(Connection(entrance)) as connection:
            connection.call("QUORUM", "R", str(r))
            for key in sorted({write.key for write in self.writes}):
                began, cells = self.now(), connection.read(key)
                reads.append(Read(key, cells, began, self.now(), entrance.name, True))
        return reads

    def raise_failures(self) -> None:
        for thread in self.threads:
            if thread.done():
                thread.result()

    def stop(self) -> None:
        self.stopping.set()
        for thread in self.threads:
            thread.result(2 * PATIENCE)
