"""What failover.py needs of a program that holds a lock."""

import abc
from typing import Any

from tests.harness import Host

from .guide import Guide


class Client(abc.ABC):
    """Runs on three hosts. Methods that change something return when it has happened."""

    name: str
    guide: Guide
    hosts: list[Host]

    def settings(self) -> list[dict[str, Any]]:
        """What the agents need for it."""
        return self.guide.settings()

    @abc.abstractmethod
    def start(self) -> None:
        """Starts on all hosts, so that the first one holds the lock."""

    @abc.abstractmethod
    def holders(self) -> set[Host]:
        """The hosts on which the program acts as a holder now."""

    @abc.abstractmethod
    def terms(self) -> int:
        """How often a host has begun to act as a holder."""

    @abc.abstractmethod
    def works(self, hosts: list[Host], since: float) -> bool:
        """Whether it has done work after that time, and these hosts all have their roles."""

    @abc.abstractmethod
    def hand_over(self) -> None:
        """Moves the lock on purpose."""

    @abc.abstractmethod
    def check_exclusion(self) -> None:
        """Fails if there have ever been too many holders."""

    @abc.abstractmethod
    def finish(self) -> str:
        """Fails if acknowledged data is missing. Returns what it has seen."""
