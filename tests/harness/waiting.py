"""Conditions that end a test if they do not hold, at once or in time."""

import time
from collections.abc import Callable
from typing import TypeVar

PATIENCE = 30  # seconds until a client must have followed a change
LONG_PATIENCE = 120  # for elections and sessions; the slowest step takes 45 on an idle machine
Result = TypeVar("Result")
# A function can describe the last attempt.
What = str | Callable[[], str]


class Failed(SystemExit):
    """Ends a script with its message, and without a traceback."""

    def __init__(self, what: str) -> None:
        super().__init__(f"FAILED: {what}")


def require(condition: object, what: str) -> None:
    if not condition:
        raise Failed(what)


def wait(
    what: What, condition: Callable[..., object], pause: float = 0.05, seconds: float = PATIENCE
) -> float:
    """Returns how long it has taken."""
    began = time.monotonic()
    while not condition():
        if time.monotonic() - began > seconds:
            raise Failed(f"not within {seconds} s: {what() if callable(what) else what}")
        time.sleep(pause)
    return time.monotonic() - began


def wait_long(what: What, condition: Callable[..., object], pause: float = 0.2) -> None:
    wait(what, condition, pause, LONG_PATIENCE)


def eventually(check: Callable[[], Result], pause: float = 0.5) -> Result:
    """Repeats a check until it passes. Otherwise its last failure is the reason."""
    results: list[Result] = []
    failures: list[Failed] = []

    def passes() -> bool:
        try:
            results.append(check())
        except Failed as failure:
            failures.append(failure)
        return bool(results)

    wait_long(lambda: str(failures[-1]), passes, pause)
    return results[0]
