"""Tries something on each host all the time, and finds the periods in which it succeeded."""

import itertools
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass

from tests.harness import Host, require

PAUSE = 0.1


@dataclass
class Period:
    """Successes in a row. Only the time that is certain counts, so a slow probe is no overlap."""

    host: Host
    first_ended: float
    last_began: float

    def overlaps(self, other: "Period") -> bool:
        return self.first_ended < other.last_began and other.first_ended < self.last_began


class Probes:
    def __init__(self, hosts: list[Host], attempt: Callable[[Host], bool]) -> None:
        self.periods: list[Period] = []
        self.current: dict[Host, Period | None] = dict.fromkeys(hosts)
        self.stopping = threading.Event()
        pool = ThreadPoolExecutor(len(hosts))
        self.threads: list[Future[None]] = [pool.submit(self.probe, h, attempt) for h in hosts]

    def probe(self, host: Host, attempt: Callable[[Host], bool]) -> None:
        while not self.stopping.wait(PAUSE):
            began = time.monotonic()
            if not attempt(host):
                self.current[host] = None
            elif period := self.current[host]:
                period.last_began = began
            else:
                self.current[host] = period = Period(host, time.monotonic(), began)
                self.periods.append(period)

    def succeeding(self, since: float = 0) -> set[Host]:
        for thread in self.threads:
            if thread.done():
                thread.result()  # raises what has ended it
        return {host for host, it in self.current.items() if it and it.last_began > since}

    def check_exclusion(self, what: str) -> None:
        for one, other in itertools.combinations(list(self.periods), 2):
            require(not one.overlaps(other), f"two {what} at once: {one} and {other}")

    def gaps(self) -> str:
        """The seconds between the periods, as text."""
        text = self.periods[0].host.name
        for before, after in itertools.pairwise(self.periods):
            text += f", {after.first_ended - before.last_began:.1f} s none, {after.host.name}"
        return text

    def stop(self) -> None:
        self.stopping.set()
        for thread in self.threads:
            thread.result()
