"""Clients that compete for locks, unique numbers and pairs of keys, and record their replies."""

import itertools
import random
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

from tests.harness import require

from .history import Outcome
from .order import Call
from .workload import KEY_SECONDS, PATIENCE, REFUSALS, TICK, Connection, Entrance, ErrorReply

# The tags are keys of the plain workload, so both kinds of request meet in a partition.
KEYS = {"take": "lock:{string:%d}", "count": "number:{set:%d}", "count both": "pair:{hash:%d}"}
RELEASE = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0"
COUNT_BOTH = """local first = (redis.call('GET', KEYS[1]) or 0) + 1
    redis.call('SET', KEYS[1], first)
    return {first, redis.call('INCR', KEYS[2])}"""


class Rivals:
    BURST = 1  # the calls of a client in each tick

    def __init__(self, entrances: list[Entrance], seed: int, now: Callable[[], float]) -> None:
        self.calls: list[Call] = []
        self.holders: dict[str, str] = {}  # anybody releases a lock, as its holder may be cut off
        self.now, self.stopping, self.tokens = now, threading.Event(), itertools.count()
        pool = ThreadPoolExecutor(len(entrances))
        self.threads = [pool.submit(self.client, it, seed) for it in entrances]

    def client(self, entrance: Entrance, seed: int) -> None:
        chance = random.Random(f"{seed} {entrance.name}")
        while not self.stopping.wait(TICK):
            # `send` has recorded the failure. A new connection is in no transaction.
            with suppress(OSError, ErrorReply), closing(Connection(entrance)) as connection:
                while not self.stopping.wait(TICK - self.now() % TICK):
                    for _ in range(self.BURST):
                        self.send(connection, entrance.name, *self.choose(chance))

    def choose(self, chance: random.Random) -> tuple[str, str]:
        """In one tick, most clients choose the same key."""
        newest = int(self.now() / KEY_SECONDS)
        age = newest if chance.random() < 0.8 else chance.randint(0, newest)
        verb = list(KEYS)[round(self.now() / TICK) % len(KEYS)]
        key = KEYS[verb] % age
        return key, "release" if key in self.holders and chance.random() < 0.4 else verb

    def send(self, connection: Connection, origin: str, key: str, verb: str) -> None:
        token = self.holders[key] if verb == "release" else str(next(self.tokens))
        began, reply, outcome = self.now(), None, Outcome.UNKNOWN
        try:
            reply = self.perform(connection, key, verb, token)
            outcome = Outcome.REFUSED if reply is None else Outcome.ACKNOWLEDGED
        except ErrorReply as error:
            if str(error).startswith(REFUSALS):
                outcome = Outcome.REFUSED
            else:
                require(str(error).startswith("UNCERTAIN"), f"{verb} {key} at {origin}: {error}")
            raise
        finally:
            call = Call(key, verb, token, reply or "", began, self.now(), outcome, origin)
            self.calls.append(call)

    def perform(self, connection: Connection, key: str, verb: str, token: str) -> str | None:
        if verb == "take":
            holder = connection.call("SET", key, token, "NX", "GET") or ""
            self.holders[key] = holder or token
            return holder
        if verb == "release":
            return str(connection.call("EVAL", RELEASE, "1", key, token))
        if verb == "count":
            return str(connection.call("INCR", key))
        return count_both(connection, key, ["MULTI", "EVAL", "WATCH"][int(token) % 3])

    def raise_failures(self) -> None:
        for thread in self.threads:
            if thread.done():
                thread.result()

    def stop(self) -> None:
        self.stopping.set()
        for thread in self.threads:
            thread.result(2 * PATIENCE)

    def finish(self, entrance: Entrance) -> None:
        """Uses each key once more, to show that its last change has lasted, and deletes it."""
        self.stop()
        with closing(Connection(entrance)) as connection:
            for key, verb in sorted({(it.key, it.verb) for it in self.calls if it.verb in KEYS}):
                self.send(connection, entrance.name, key, verb)
                connection.call("DEL", key, f"{key}:twin")


def count_both(connection: Connection, key: str, way: str) -> str | None:
    """Returns both new numbers, or nothing if a watched key has changed."""
    twin = f"{key}:twin"
    if way == "EVAL":
        return " ".join(connection.call("EVAL", COUNT_BOTH, "2", key, twin))
    first = ["INCR", key]
    if way == "WATCH":
        connection.call("WATCH", key)
        first = ["SET", key, str(int(connection.call("GET", key) or 0) + 1)]
    for words in [["MULTI"], first, ["GET", key], ["INCR", twin]]:
        connection.call(*words)
    return " ".join(connection.call("EXEC")[1:]) or None
