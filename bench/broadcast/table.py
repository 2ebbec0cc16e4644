"""The results of one part: its method, and a table of its figures."""

from dataclasses import dataclass, field


@dataclass
class Table:
    title: str
    method: str
    rows: list[str] = field(default_factory=list)

    def add(self, what: str, value: float) -> None:
        self.rows.append(f"| {what} | {number(value)} |\n")

    def markdown(self) -> str:
        head = "| | measured |\n|---|--:|\n"
        return f"## {self.title}\n\n{self.method}\n\n{head}{''.join(self.rows)}"


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
