"""Ordered commands stay linearizable during an upgrade."""

from contextlib import closing

from tests.harness import require, wait
from tests.store.order import require_order
from tests.store.rivals import Rivals
from tests.store.workload import Connection, Entrance, ErrorReply, Workload


class Ordering:
    def __init__(self, entrances: list[Entrance], load: Workload) -> None:
        self.entrances, self.load = entrances, load

    def ask_all(self, *words: str) -> list[str]:
        replies = []
        for entrance in self.entrances:
            with closing(Connection(entrance)) as connection:
                try:
                    replies.append(str(connection.call(*words)))
                except ErrorReply as error:
                    replies.append(str(error))
        return replies

    def probe(self) -> list[str]:
        return self.ask_all("SET", "absent", "value", "XX")

    def renew_sessions(self) -> None:
        """A new deadline travels without its value, which owners of both releases must keep."""
        session = "x" * 1000
        for key in (f"session:{number}" for number in range(6)):
            wait(f"{key} is set", lambda key=key: "OK" in self.ask_all("SET", key, session))
            wait(f"{key} is renewed", lambda key=key: "1" in self.ask_all("EXPIRE", key, "600"))
            wait(f"{key} is whole", lambda key=key: set(self.ask_all("GET", key)) == {session})

    def compete(self) -> None:
        wait("all agents take conditions", lambda: set(self.probe()) == {"None"})
        require(self.ask_all("SETNX", "ordered", "7") == ["1", "0", "0"], "one SETNX wins")
        require(self.ask_all("INCR", "ordered") == ["8", "9", "10"], "INCR counts")
        self.rivals = Rivals(self.entrances, 0, self.load.now)

    def check_history(self) -> None:
        def has_history() -> bool:
            self.rivals.raise_failures()
            return sum(it.is_answered for it in self.rivals.calls) >= 50

        wait("ordered commands are answered", has_history)
        self.rivals.finish(self.entrances[0])
        require_order(self.rivals.calls)

    def expect_results(self) -> None:
        replies = self.ask_all("INCR", "ordered")
        require(replies == ["11", "12", "13"], f"the results of ordered commands: {replies}")
