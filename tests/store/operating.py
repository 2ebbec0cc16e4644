"""An operator who runs the commands that `ring status` and `consensus status` name."""

import re
import time
from collections.abc import Callable

from tests.harness import LONG_PATIENCE, TIDINGS, Host, require, wait_long

from .agents import Agents

HESITATION = 12  # seconds for which advice must stand; members that have just started need some
REMEDY = r"`tidings ((?:ring commit|consensus (?:recover|voters set))[^`]*)`"


class Operator:
    def __init__(self, agents: Agents, report: Callable[[str], None]) -> None:
        self.agents, self.report = agents, report

    def attempt(self, words: str, host: Host | None = None) -> tuple[bool, str]:
        return (host or self.agents.hosts[0]).attempt(f"{TIDINGS} {words}")

    def run(self, words: str, host: Host | None = None) -> bool:
        succeeded, printed = self.attempt(words, host)
        self.report(f"  $ tidings {words}" + ("" if succeeded else f"\n{printed}"))
        return succeeded

    def insist(self, words: str, host: Host | None = None) -> None:
        """For a step of the manual, which fails while agents start or have yet to meet."""
        time.sleep(2)
        wait_long(f"`{words}` succeeds", lambda: self.run(words, host), pause=3)

    def voters(self) -> str:
        return " ".join(host.name for host in self.agents.voters if host in self.agents.running)

    def is_well(self) -> bool:
        log = self.agents.hosts[0].ask_agent("/v1/tidings/consensus") or {}
        names = {voter["name"] for voter in log.get("voters", []) if not voter["trouble"]}
        has_voters = bool(log.get("leader")) and names >= set(self.voters().split())
        return has_voters and self.agents.is_ready(self.agents.status())

    def heal(self, unless_advised: str = "") -> None:
        """Returns once all running agents are whole. `unless_advised` is a command for what only
        the operator knows, such as that a host will not return."""
        deadline, advice, since = time.monotonic() + 2 * LONG_PATIENCE, "", time.monotonic()
        while True:
            log, ring = self.attempt("consensus status"), self.attempt("ring status")
            if log[0] and ring[0] and self.is_well():
                return
            shown = f"{log[1]}\n{ring[1]}"
            require(time.monotonic() < deadline, f"the status shows no way out of:\n{shown}")
            latest = next(iter(re.findall(REMEDY, shown)), unless_advised)
            if any(f"--remove {host}" in latest for host in self.agents.running):
                latest = ""  # That is for a host that cannot be started.
            if latest != advice:
                advice, since = latest, time.monotonic()
            elif advice and time.monotonic() > since + HESITATION:
                self.run(self.completed(advice))
                since = time.monotonic()
            time.sleep(1)

    def completed(self, advice: str) -> str:
        """Adds what a script needs, and the names that the advice leaves to the operator."""
        if advice.startswith("ring"):
            return f"{advice} --no-wait"
        words = [word for word in advice.split() if word.islower() and word.isascii()]
        if not any(host.name in words for host in self.agents.hosts):
            words.append(self.voters())
        return " ".join(words + ["--yes"] * ("recover" in words))
