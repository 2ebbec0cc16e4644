"""Types the commands of the course and of the pages on gossip, and compares what they print."""

import re

from tests.harness import CHECKOUT, LOGS, peers, require, steps, wait_long

from .terminal import Terminal
from .transcript import matches

# The course tells its reader to repeat a read that shows the old state. All else gets one attempt.
READS = re.compile(
    r"(on \w+ )?tidings (status|members|services|why|sites|can-stop|kv get|ring plan)\b"
    r"|tidings consensus locks|dig |grep "
)
# Functions and sourced files, which the reader's shell would remember.
DEFINITIONS = re.compile(r"\w+\(\) \{|\. ")


class Reader:
    def __init__(self, repeated: re.Pattern[str] = READS) -> None:
        self.repeated = repeated
        self.terminal = Terminal()
        self.definitions = ""
        self.last_attempt = ""

    def follow(self, page: str) -> None:
        commands = list(steps(page))
        require(commands, f"{page} has no commands")

        for _, command, shown in commands:
            self.type(command, shown)

        print(f"{page}: {len(commands)} commands print what the page shows")

    def type(self, command: str, shown: str) -> None:
        if self.repeated.match(command):
            wait_long(lambda: self.last_attempt, lambda: self.attempt(command, shown))
        else:
            agrees = self.attempt(command, shown)
            require(agrees, self.last_attempt)

        if DEFINITIONS.match(command):
            self.definitions += f"\n{command}"

    def attempt(self, command: str, shown: str) -> bool:
        comment = re.search(r"# exits with (\d+)$", command)
        expected_code = int(comment[1]) if comment else 0

        code, printed = self.terminal.run(f"{self.definitions}\n{command}")

        record = f"$ {command}\n{printed}(exit code {code})\n"
        with (LOGS / "commands.log").open("a") as log:
            log.write(record)
        self.last_attempt = f"{record}The page shows:\n{shown}"

        return code == expected_code and matches(shown, printed)


def main() -> None:
    peers.offer("dig", "valkey-cli")
    chapters = sorted((CHECKOUT / "docs/course").glob("[0-9]*.md"))
    require(chapters, "the course has no chapters")

    reader = Reader()
    for chapter in chapters:
        reader.follow(f"course/{chapter.stem}")

    Reader().follow("concepts/how-gossip-works")
    Reader().follow("../bench/experiments/failures")


if __name__ == "__main__":
    main()
