"""The settings, files and commands that a guide shows."""

import re
import tomllib
from typing import Any

from tests.harness import Host, require, steps, wait_long

AGENT_SETTINGS = "/etc/tidings/agent.toml"


class Guide:
    def __init__(self, name: str, page: str = "") -> None:
        """Without a page, the guide is the page of that name among the integrations."""
        page = page or f"integrations/{name}"
        self.name, self.secret = name, "SECRET"
        self.steps = [(first, second) for _, first, second in steps(page)]

    def settings(self) -> list[dict[str, Any]]:
        """Each block of settings for the agent."""
        return [tomllib.loads(text) for path, text in self.steps if path == AGENT_SETTINGS]

    def file(self, path: str, host: Host) -> str:
        """The guide shows the file of host a. Others have their own name and address in it."""
        text: str = dict(self.steps)[path].replace("10.0.0.1", host.address)
        text = text.replace("SECRET", self.secret)
        return text.replace("name: a\n", f"name: {host.name}\n")

    def create_token(self, host: Host) -> None:
        """Creates the guide's policy and token. From then on, its files have that secret."""
        create = self.command("acl policy create")[0]
        rules = create.split()[-1]
        host.write(rules, self.file(rules, host))
        host.run(create)
        self.secret = host.run(self.command("acl token create")[0]).split()[-1]

    def command(self, words: str) -> tuple[str, str]:
        """The only command with these words, and its output."""
        found = [step for step in self.steps if words in step[0]]
        require(len(found) == 1, f"the guide {self.name} has `{words}` {len(found)} times")
        return found[0]

    def run(self, words: str, host: Host) -> None:
        """Repeats a command until it prints what the guide shows. An ellipsis is any text."""
        command, expected = self.command(words)
        pattern = re.escape(expected or "…").replace("…", ".*")

        def works() -> bool:
            succeeded, printed = host.attempt(command)
            return succeeded and bool(re.fullmatch(pattern, printed, re.DOTALL))

        wait_long(f"`{command}` prints what the guide shows", works, pause=1)
