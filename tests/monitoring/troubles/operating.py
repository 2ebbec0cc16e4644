"""An operator who reads the verdict, does only what it advises, and notes the times."""

import re
import time

from tests.harness import LOGS, Host, require, wait

from .cluster import Cluster, problems_of

NAMED_WITHIN, ENDED_WITHIN = 15, 60  # seconds
EXIT_CODES = {"warning": ["1", "2"], "critical": ["2"]}  # another problem may be worse


class Advice:
    """What the verdict of one agent says to do about one problem."""

    def __init__(self, host: Host, problem: str) -> None:
        self.host, self.problem, self.text = host, problem, ""

    def read(self) -> str:
        self.text = str(problems_of(self.host).get(self.problem, {}).get("next", self.text))
        return self.text

    def says(self, pattern: str) -> str:
        """Must come before each step that is no command, such as starting a host."""
        wait(
            lambda: f"the advice for {self.problem} at {self.host} has {pattern!r}: {self.text}",
            lambda: re.search(pattern, self.read(), re.IGNORECASE),
            pause=0.5,
            seconds=NAMED_WITHIN,
        )
        return str(re.findall(pattern, self.text, re.IGNORECASE)[0])

    def run(self, beginning: str, more: str = "") -> str:
        """Runs the advised command as it stands. `more` answers its question, if it asks one."""
        command = self.says(f"`(tidings {beginning}[^`]*)`")
        return self.host.run(f"{command} {more}")


class Operator:
    """Attends to one trouble."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.began = cluster, time.monotonic()
        self.problem, self.named, self.alerted = "", 0.0, 0.0

    def begins(self) -> None:
        """For a trouble that needs preparations."""
        self.began = time.monotonic()

    def is_told(self, problem: str, alert: str, at: list[Host], about: object = "") -> Advice:
        """The verdict of each of these hosts has the problem and says what it is about."""
        told: dict[Host, dict[str, str]] = {}

        def all_know() -> bool:
            self.cluster.require_running()
            for host in at:
                if (found := problems_of(host).get(problem)) and str(about) in found["what"]:
                    told[host] = found
            return len(told) == len(at)

        def verdicts() -> str:
            shown = "".join(f"\n{it}: {problems_of(it)}" for it in at if it not in told)
            return f"the verdict has {problem} and names '{about}'{shown}"

        wait(verdicts, all_know, 0.2, 4 * NAMED_WITHIN)  # the caller judges the time
        self.problem, self.named = problem, time.monotonic() - self.began
        first = told[at[0]]
        with (LOGS / "verdicts.txt").open("a") as log:
            log.writelines(f"{host}: {found}\n" for host, found in told.items())
        require(first["cost"] and first["next"], f"the verdict has a cost and advice: {first}")
        printed = at[0].run("tidings status --check; echo $?")
        agrees = problem in printed and printed[-1] in EXIT_CODES[first["level"]]
        require(agrees, f"`status --check` agrees with {first}:\n{printed}")
        wait(
            lambda: f"Tidings{alert} fires for {problem}, not only {self.cluster.firing()}",
            lambda: (f"Tidings{alert}", problem) in self.cluster.firing(),
            pause=0.2,
        )
        self.alerted = time.monotonic() - self.began
        advice = Advice(at[0], problem)
        advice.text = first["next"]
        return advice

    def waits_for_the_end(self) -> float:
        """Returns the seconds until nothing was open."""
        last: list[str] = []

        def has_ended() -> bool:
            found = self.cluster.whatever_is_open()
            last[:] = found or last
            return not found

        seconds = wait(lambda: "\n".join(["the end of", *last]), has_ended, 1, 2 * ENDED_WITHIN)
        if seconds > ENDED_WITHIN:
            print("\nopen for too long:", *last, sep="\n")
        self.cluster.check_as_a_client()
        return seconds
