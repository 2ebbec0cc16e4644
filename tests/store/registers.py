"""Clients that mix plain reads and writes with ordered commands, on two keys of one slot."""

import itertools
import random
from contextlib import closing

from .order import EFFECTS
from .rivals import Rivals
from .workload import KEY_SECONDS, Connection, Entrance

VERBS = [
    *3 * ["GET a", "GET b"],
    *2 * ["SET a", "SET b"],
    *["MGET a b", "MSET a b", "GETDEL a", "GETSET b", "GETSET a b"],
]


class Registers(Rivals):
    """Their history has an order only in a store with linearizable slots."""

    BURST = 2  # so that one read follows another while a write is under way

    def choose(self, chance: random.Random) -> tuple[str, str]:
        newest = int(self.now() / KEY_SECONDS)
        age = newest if chance.random() < 0.8 else chance.randint(0, newest)
        return f"registers:{{counter:{age}}}", chance.choice(VERBS)

    def perform(self, connection: Connection, key: str, verb: str, token: str) -> str:
        command, *cells = verb.split()
        effect = EFFECTS[command]
        arguments = [[f"{key}:{cell}", *[token] * ("sets" in effect)] for cell in cells]

        if len(cells) == 1:
            values = [connection.call(command, *arguments[0])]
        elif command in ("MGET", "MSET"):
            values = connection.call(command, *itertools.chain(*arguments))
        else:
            connection.call("MULTI")
            for words in arguments:
                connection.call(command, *words)
            values = connection.call("EXEC")
        return ",".join(value or "" for value in values) if "gets" in effect else ""

    def finish(self, entrance: Entrance) -> None:
        self.stop()
        with closing(Connection(entrance)) as connection:
            for key in sorted({call.key for call in self.calls}):
                self.send(connection, entrance.name, key, "MGET a b")
                connection.call("DEL", f"{key}:a", f"{key}:b")
