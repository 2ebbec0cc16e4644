"""What clients have asked and seen, and the rules for it.

Every value is a set of cells: a string is one, and a set, a hash or a counter has one for each
element, field or increment. So one rule covers all of them: a read shows, in each cell, a write
that had begun and that no acknowledged write had replaced before the read began.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from enum import Enum
from typing import NamedTuple

TWICE = "more than once"  # what the cell of an increment shows if it has counted too often


class Outcome(Enum):
    ACKNOWLEDGED = "acknowledged"
    REFUSED = "refused"
    UNKNOWN = "unknown"


class Rule(Enum):
    LOST = "an acknowledged write is lost"
    TWICE = "an increment counts twice"
    STALE = "a strict read is stale"
    RETURNED = "something deleted has returned"
    INVENTED = "a read shows a write that was refused or never sent"


@dataclass(frozen=True)
class Write:
    key: str
    cell: str | None  # None for all cells
    value: str | None  # None for a removal
    began: float
    ended: float
    outcome: Outcome
    origin: str = ""
    copies: int = 2  # that an acknowledgement stands for
    destroyed: float = math.inf  # from when injected faults may have taken all those copies

    def as_known_to(self, read: "Read") -> "Write":
        is_excused = self.destroyed < read.ended
        return replace(self, outcome=Outcome.UNKNOWN) if is_excused else self

    @property
    def certain_from(self) -> float:
        """A write with an unknown outcome stays concurrent with everything after it."""
        return self.ended if self.outcome is Outcome.ACKNOWLEDGED else math.inf


@dataclass(frozen=True)
class Read:
    key: str
    cells: Mapping[str, str]
    began: float
    ended: float
    origin: str = ""
    is_final: bool = False


class Violation(NamedTuple):
    rule: Rule
    cell: str
    read: Read


def by_key(writes: Iterable[Write]) -> dict[str, list[Write]]:
    grouped = defaultdict(list)
    for write in writes:
        grouped[write.key].append(write)
    return grouped


def violations(writes: Iterable[Write], reads: Iterable[Read]) -> Iterator[Violation]:
    grouped = by_key(write for write in writes if write.outcome is not Outcome.REFUSED)
    for read in reads:
        begun = [it.as_known_to(read) for it in grouped.get(read.key, []) if it.began < read.ended]
        for cell in sorted({it.cell for it in begun if it.cell is not None} | read.cells.keys()):
            if rule := judge(read, cell, [it for it in begun if it.cell in (cell, None)]):
                yield Violation(rule, cell, read)


def judge(read: Read, cell: str, writes: list[Write]) -> Rule | None:
    seen = read.cells.get(cell)
    if seen == TWICE:
        return Rule.TWICE
    sources = [write.certain_from for write in writes if write.value == seen]
    if seen is None:
        sources.append(-math.inf)  # every cell starts empty
    if not sources:
        return Rule.INVENTED
    since = max(sources)
    later = [write for write in writes if since < write.began and write.certain_from < read.began]
    if not later:
        return None
    if any(write.value is None for write in later):
        return Rule.RETURNED
    return Rule.LOST if read.is_final else Rule.STALE
