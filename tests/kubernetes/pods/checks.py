"""Conditions that end the test if they do not hold."""

import time
from collections.abc import Callable
from typing import TypeVar

PATIENCE = 120  # seconds; the slowest step takes 20 on an idle machine
Result = TypeVar("Result")


class Failed(Exception):
    pass


def require(condition: object, what: str) -> None:
    if not condition:
        raise Failed(what)


def eventually(check: Callable[[], Result], pause: float = 0.5) -> Result:
    """Repeats a check until it passes. Otherwise its last failure is the reason."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            return check()
        except Failed as failure:
            require(time.monotonic() < deadline, f"still after {PATIENCE} s: {failure}")
        time.sleep(pause)
