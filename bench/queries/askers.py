"""Agents of both systems that run the same handler, and time a query."""

import contextlib
import json
import shutil
import subprocess
from abc import abstractmethod
from pathlib import Path
from time import monotonic

from agents import Agent, Tidings
from serf import Serf

# Serf gives every handler to `/bin/sh -c`, so Tidings gets that command line too.
HANDLER = "echo ok"
TIMEOUT_SECONDS = 5


class Asker(Agent):
    pause_seconds = 0.5  # between two queries

    @abstractmethod
    async def ask(self, with_program: bool, members: int) -> tuple[int, float]:
        """How many members answered correctly, and the seconds until the last of them did."""


class TidingsAsker(Tidings, Asker):
    @staticmethod
    def prepare(binary: Path, user: int) -> None:
        settings, key = binary.with_name("settings.toml"), binary.with_name("key")
        command = json.dumps(["/bin/sh", "-c", HANDLER])
        settings.write_text(f'[[handlers]]\non = ["query:hello"]\nrun = {command}\n')
        subprocess.run([binary, "keyring", "add", key], check=True, stdout=subprocess.DEVNULL)
        for path in (settings, key):
            shutil.chown(path, user, user)

    def arguments(self) -> list[str]:
        return [*super().arguments(), "--config", "settings.toml", "--keyring", "key"]

    async def ask(self, with_program: bool, members: int) -> tuple[int, float]:
        name, expected = ("hello", "ok") if with_program else ("ping", "pong")
        began = monotonic()
        request = f"PUT /v1/tidings/query/{name}?timeout={TIMEOUT_SECONDS}s"
        lines = [line async for line in self.lines(request)]
        seconds = monotonic() - began
        groups = json.loads(lines[-1])["answers"]
        return sum(len(it["members"]) for it in groups if it["text"].strip() == expected), seconds


class SerfAsker(Serf, Asker):
    pause_seconds = 2.0  # it still repeats a query after the last answer

    def arguments(self) -> list[str]:
        return [*super().arguments(), f"-event-handler=query:hello={HANDLER}"]

    async def ask(self, with_program: bool, members: int) -> tuple[int, float]:
        """Serf itself always waits for the timeout. The clock stops at its last answer."""
        name = "hello" if with_program else "nothing"
        query = {"Name": name, "RequestAck": not with_program, "Timeout": TIMEOUT_SECONDS * 10**9}
        answered: set[str] = set()
        began = last = monotonic()
        async with contextlib.aclosing(self.answers("query", query)) as records:
            async for record in records:
                kind = record.get("Type")
                # Depending on its build, Serf sends the payload as text or as bytes.
                if kind == "ack" or record.get("Payload") in ("ok\n", b"ok\n"):
                    answered.add(record["From"])
                    last = monotonic()
                if kind == "done" or len(answered) == members:
                    break
        return len(answered), last - began
