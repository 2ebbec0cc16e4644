"""Keys that only the trials write, and that nobody reads until the cluster is whole again.

Read repair cannot save them. All three owners acknowledge them, so few faults excuse their loss.
"""

import itertools
import random
from contextlib import closing
from dataclasses import replace

from tests.harness import require

from .history import Outcome, Read, Write
from .workload import Connection, Entrance, ErrorReply, Workload

BATCH = 24
PADDING_KEYS, PADDING_BYTES = 50, 400_000


class Witnesses:
    def __init__(self, load: Workload) -> None:
        self.load, self.keys, self.numbers = load, list[str](), itertools.count()

    def send(self, at: Entrance, keys: list[str], command: str, *more: str) -> list[Write]:
        """Sets each key to its own name, or deletes it. Nothing may fail."""
        writes = []
        with closing(Connection(at)) as connection:
            connection.call("QUORUM", "W", "3")
            for key in keys:
                began, value = self.load.now(), key if command == "SET" else None
                try:
                    connection.call(command, key, *filter(None, [value]), *more)
                except ErrorReply as error:
                    raise SystemExit(f"FAILED: {command} {key} at {at.name}: {error}") from error
                ended, outcome = self.load.now(), Outcome.ACKNOWLEDGED
                writes.append(Write(key, "", value, began, ended, outcome, at.name, copies=3))
        self.load.writes += writes
        return writes

    def new_keys(self) -> list[str]:
        self.keys += [f"string:witness:{next(self.numbers)}" for _ in range(BATCH)]
        return self.keys[-BATCH:]

    def write(self, at: Entrance) -> list[str]:
        return [write.key for write in self.send(at, self.new_keys(), "SET")]

    def delete(self, at: Entrance, keys: list[str]) -> None:
        self.send(at, keys, "DEL")

    def write_mortal(self, at: Entrance, seconds: int) -> None:
        """In the history, an expiry is a delete at the deadline."""
        for write in self.send(at, self.new_keys(), "SET", "EX", str(seconds)):
            began, ended = write.began + seconds - 0.1, write.ended + seconds + 0.1
            self.load.writes.append(replace(write, value=None, began=began, ended=ended))

    def write_prolonged(self, at: Entrance) -> None:
        """The lifetimes are shorter than the error of a wrong clock, and longer than any run."""
        writes = self.send(at, self.new_keys(), "SET", "EX", str(20 * 3600))
        with closing(Connection(at)) as connection:
            for write in writes:
                reply = connection.call("EXPIRE", write.key, str(10 * 3600))
                require(reply == "1", f"EXPIRE {write.key} at {at.name} has answered {reply}")

    def pad(self, at: Entrance, chance: random.Random) -> None:
        """Writes and deletes enough to move the members' records from their journals to tables."""
        with closing(Connection(at)) as connection:
            connection.call("QUORUM", "W", "3")
            for n in range(PADDING_KEYS):
                connection.call("SET", f"padding:{n}", chance.randbytes(PADDING_BYTES // 2).hex())
                connection.call("DEL", f"padding:{n}")

    def read(self, at: Entrance) -> None:
        with closing(Connection(at)) as connection:
            for key in self.keys:
                began, cells = self.load.now(), connection.read(key)
                self.load.reads.append(Read(key, cells, began, self.load.now(), at.name))
