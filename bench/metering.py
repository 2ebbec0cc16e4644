"""How much counters grow during some work, and how much of that is due to a change."""

import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial

Read = Callable[[], Mapping[str, float]]
AFTERMATH_SECONDS = 3  # for delayed writes, acknowledgements and repairs


@dataclass
class Growth:
    seconds: float
    amounts: dict[str, float]

    def rate(self, name: str) -> float:
        return self.amounts[name] / self.seconds


def growth(read: Read, work: Callable[[], object]) -> Growth:
    before = read()
    began = time.monotonic()
    work()

    after = read()
    return Growth(time.monotonic() - began, {name: after[name] - before[name] for name in after})


def cost_of_one(
    read: Read, change: Callable[[int], object], count: int, pause: float
) -> dict[str, float]:
    """The mean of `count` changes, less what the idle cluster uses before and after them."""

    def work() -> None:
        for number in paced(count, pause):
            change(number)
        time.sleep(AFTERMATH_SECONDS)

    rest = partial(time.sleep, count * pause / 2)
    time.sleep(AFTERMATH_SECONDS)
    before = growth(read, rest)
    busy = growth(read, work)
    after = growth(read, rest)

    def cost(name: str) -> float:
        idle = (before.rate(name) + after.rate(name)) / 2 * busy.seconds
        return (busy.amounts[name] - idle) / count

    return {name: cost(name) for name in busy.amounts}


def paced(count: int, pause: float) -> Iterator[int]:
    """Never catches up after a delay, because changes in a burst would share their costs."""
    for number in range(count):
        due = time.monotonic() + pause
        yield number
        time.sleep(max(0, due - time.monotonic()))
