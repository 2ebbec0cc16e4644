"""Whether commands are linearizable: some order, true to real time, gives their replies."""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass

from tests.harness import require

from .history import Outcome

# What the commands of registers.py do to each of their keys.
EFFECTS = {
    "GET": {"gets"},
    "MGET": {"gets"},
    "SET": {"sets"},
    "MSET": {"sets"},
    "GETSET": {"gets", "sets"},
    "GETDEL": {"gets", "deletes"},
}
# No owner begins a command so long after its failure, even if its agent was killed at once.
DEADLINE_SECONDS = 5


@dataclass(frozen=True, eq=False)  # the search hashes calls all the time
class Call:
    key: str
    verb: str  # "count", "count both", "take", "release", or a command on registers: "MSET a b"
    token: str  # a lock's holder, or a register's unique value
    reply: str
    began: float
    ended: float
    outcome: Outcome = Outcome.ACKNOWLEDGED
    origin: str = ""

    @property
    def is_answered(self) -> bool:
        return self.outcome is Outcome.ACKNOWLEDGED

    @property
    def effect(self) -> set[str]:
        """It is empty unless this is a command on registers."""
        return EFFECTS.get(self.verb.split()[0], set())

    def apply(self, value: str) -> tuple[str, str]:
        """The next value and the reply of a single server. An absent key is the empty text."""
        if self.effect:
            return self.apply_to_registers(value)
        if self.verb == "take":
            return value or self.token, value
        if self.verb == "release":
            return ("", "1") if value == self.token else (value, "0")
        number = str(int(value or 0) + 1)
        return number, number if self.verb == "count" else f"{number} {number}"

    def apply_to_registers(self, value: str) -> tuple[str, str]:
        cells = dict(zip("ab", (value or ",").split(","), strict=True))
        named = self.verb.split()[1:]
        reply = ",".join(cells[name] for name in named) if "gets" in self.effect else ""

        if self.effect != {"gets"}:
            cells |= dict.fromkeys(named, self.token if "sets" in self.effect else "")
        return ",".join(cells.values()) if any(cells.values()) else "", reply

    def outdates(self, other: "Call") -> bool:
        """Whether the other has failed so long before this write that it must not follow it."""
        is_write = self.is_answered and "sets" in self.effect
        return is_write and not other.is_answered and other.ended + DEADLINE_SECONDS < self.began


# A key's value, and the calls that have no place in the order yet, by their beginning.
State = tuple[str, tuple[Call, ...]]


def histories(calls: Iterable[Call]) -> dict[str, list[Call]]:
    grouped = defaultdict(list)
    for call in sorted(calls, key=lambda it: it.began):
        grouped[call.key].append(call)
    return grouped


def is_linearizable(history: list[Call]) -> bool:
    """A refused call has no effect. One without an answer has at most one, until it is outdated."""
    shown = {value for call in history if call.is_answered for value in call.reply.split(",")}

    def matters(call: Call) -> bool:
        # A value that nobody has seen explains no reply, and each would double the search.
        is_unseen = not call.is_answered and "sets" in call.effect and call.token not in shown
        return call.outcome is not Outcome.REFUSED and not is_unseen

    stack: list[State] = [("", tuple(filter(matters, history)))]
    seen = set(stack)
    while stack:
        value, left = stack.pop()
        if not any(call.is_answered for call in left):
            return True
        new = set(successors(value, left)) - seen
        seen |= new
        stack += new
    return False


def successors(value: str, left: tuple[Call, ...]) -> list[State]:
    first_end = min(it.ended for it in left if it.is_answered)
    states, tried = [], {value}
    for n, call in enumerate(left):
        if call.began > first_end:
            break
        after, reply = call.apply(value)
        earlier = tuple(other for other in left[:n] if not call.outdates(other))
        state = after, earlier + left[n + 1 :]
        if call.is_answered and reply == call.reply:
            if after == value:  # nothing is gained by placing a mere read later
                return [state]
            states.append(state)
        elif not call.is_answered and after not in tried:
            if not call.effect:  # such calls are never outdated, and so are interchangeable
                tried.add(after)
            states.append(state)
    return states


def require_order(calls: Iterable[Call]) -> None:
    wrong = [it for it in histories(calls).values() if not is_linearizable(it)]
    shown = "\n".join(str(call) for call in min(wrong, key=len, default=[]))
    require(not wrong, f"no order explains {[it[0].key for it in wrong]}, such as:\n{shown}")
