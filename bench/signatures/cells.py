"""The cells of the tables on the results page."""

import statistics
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass


@dataclass
class Faults:
    """Remembers whether anything has gone wrong in a part."""

    found: bool = False

    def cell(self, count: int) -> str:
        """The cell of a count that must be zero."""
        self.found |= count > 0
        return f"{count:,}"


def spread(values: Sequence[float], decimals: int) -> str:
    """The median and the range."""
    if not values:
        return "–"
    figures = (statistics.median(values), min(values), max(values))
    return "{} ({}–{})".format(*(f"{it:,.{decimals}f}" for it in figures))


def named(alarms: Counter[str]) -> str:
    return ", ".join(f"`{name}` at {count}" for name, count in sorted(alarms.items())) or "none"
