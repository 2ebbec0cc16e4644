"""The results of one part: its method, and a table of both versions with ratios and targets."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from rig import NEW, OLD


@dataclass
class Table:
    title: str
    method: str
    rows: list[str] = field(default_factory=list)
    missed: int = 0

    def add(
        self,
        what: str,
        values: Mapping[str, float],
        share: float | None = None,
        most: float | None = None,
    ) -> None:
        """The target is a share of the old value, or an absolute limit."""
        old, new = values[OLD], values[NEW]
        target, limit = "", most
        if share is not None:
            target, limit = f"ratio ≤ {share:g}", share * old
        elif most is not None:
            target = f"≤ {most:g}" if most else "0"
        if limit is not None:
            self.missed += new > limit
            target += ", **missed**" if new > limit else ", met"
        ratio = f"{new / old:.2f}" if old else ""
        self.rows.append(f"| {what} | {number(old)} | {number(new)} | {ratio} | {target} |\n")

    def markdown(self) -> str:
        head = f"| | {OLD} | {NEW} | ratio | target |\n|---|--:|--:|--:|---|\n"
        return f"## {self.title}\n\n{self.method}\n\n{head}{''.join(self.rows)}"


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
