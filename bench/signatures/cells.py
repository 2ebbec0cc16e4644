"""The cells of the tables on the results page."""

import statistics
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass


@dataclass
class Targets:
    """Remembers whether any target of a part was missed."""

    all_met: bool = True

    def cell(self, target: str, is_met: bool) -> str:
        self.all_met &= is_met
        return f"{target}, {'met' if is_met else '**missed**'}"

    def none(self, count: int) -> str:
        """The cells of a count that must be zero, and of its target."""
        return f"{count:,} | {self.cell('0', count == 0)}"


def spread(values: Sequence[float], decimals: int) -> str:
    """The median and the range."""
    if not values:
        return "–"
    figures = (statistics.median(values), min(values), max(values))
    return "{} ({}–{})".format(*(f"{it:,.{decimals}f}" for it in figures))


def named(alarms: Counter[str]) -> str:
    return ", ".join(f"`{name}` at {count}" for name, count in sorted(alarms.items())) or "none"
