"""Tables of medians and their ranges."""

import math
import statistics
from collections import defaultdict
from collections.abc import Sequence

from tests.harness import PATIENCE, real_consul

NEVER = math.inf  # a time, if the client has given up


class Figures:
    """With two columns, a third has the ratio of their medians."""

    def __init__(self, *columns: str) -> None:
        self.columns = columns
        self.rows: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))

    def add(self, row: str, column: str, *values: float) -> None:
        self.rows[row][column] += values

    def __str__(self) -> str:
        has_ratio = len(self.columns) == 2
        titles = [it.replace("Consul", f"Consul {real_consul.VERSION}") for it in self.columns]
        titles += ["ratio"] * has_ratio
        lines = [f"| | {' | '.join(titles)} |", "|---|" + "--:|" * len(titles)]
        for name, row in self.rows.items():
            samples = [row[it] for it in self.columns]
            cells = [*map(cell, samples), *([ratio(*samples)] if has_ratio else [])]
            lines.append(f"| {name} | {' | '.join(cells)} |")
        return "\n".join(lines)


def cell(values: Sequence[float]) -> str:
    low, median, high = map(number, [min(values), statistics.median(values), max(values)])
    return median if low == high else f"{median} ({low}–{high})"


def ratio(first: Sequence[float], second: Sequence[float]) -> str:
    above, below = statistics.median(first), statistics.median(second)
    return number(above / below) if below and NEVER not in [above, below] else ""


def number(value: float) -> str:
    if value == NEVER:
        return f"over {PATIENCE * 1000:,}"
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
