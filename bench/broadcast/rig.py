"""Clusters of encrypted agents, and the writes that they get."""

import asyncio
import contextlib
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from pathlib import Path
from time import monotonic
from typing import Any

import network
from agents import Tidings

VALUE = "x" * 200
PATIENCE = 60  # seconds until all agents must agree
SIDE = network.SIDES[0]
STORAGE = {True: "with data directories", False: "without data directories"}
BEGAN = monotonic()


class Member(Tidings):
    """It has no watch unless a part opens one, because a watch costs CPU time."""

    def __init__(self, binary: Path, number: int, flags: list[str], log: int) -> None:
        super().__init__(binary, number, SIDE)
        self.flags, self.log = flags, log

    def arguments(self) -> list[str]:
        return super().arguments() + self.flags

    async def get(self, path: str) -> Any:
        text = b"".join([line async for line in self.lines(f"GET {path}")])
        return json.loads(text.partition(b"\r\n\r\n")[2])

    async def status(self) -> Any:
        return await self.get("/v1/tidings/status")


@dataclass
class Group:
    """The agents of one run."""

    members: list[Member] = field(default_factory=list)
    written: int = 0

    async def write(self, writers: list[Member], rate: int, seconds: float) -> dict[str, Member]:
        """Writes at a fixed rate, also if answers are late. Returns each key with its writer."""
        keys, began = {}, monotonic()
        dice = random.Random(self.written)  # every run gets the same writers
        async with asyncio.TaskGroup() as tasks:
            for number in range(round(rate * seconds)):
                key, writer = f"k{self.written:07}", dice.choice(writers)
                self.written += 1
                keys[key] = writer
                tasks.create_task(writer.call(f"PUT /v1/kv/{key}", VALUE))
                await asyncio.sleep(began + (number + 1) / rate - monotonic())
        return keys

    async def agree(self, what: str, view: Callable[[Any], object], pause: float) -> None:
        """Waits until the view of every agent's status is true, and the same for all."""
        deadline = monotonic() + PATIENCE
        while monotonic() < deadline:
            views = [view(await member.status()) for member in self.members]
            if all(views) and views.count(views[0]) == len(views):
                return
            await asyncio.sleep(pause)
        raise SystemExit(f"FAILED: not every agent has {what} after {PATIENCE} s: {views}")

    async def have_all_keys(self) -> None:
        def state(status: Any) -> object:
            return status["entries"]["live"] >= self.written and status["fingerprints"]["state"]

        await self.agree(f"all {self.written} keys", state, 0.01)


@dataclass
class Rig:
    """The folder with the binary, the keyring and the data directories."""

    folder: Path
    quick: bool

    @property
    def keyring(self) -> Path:
        return self.folder / "keyring"

    @property
    def binary(self) -> Path:
        return self.folder / "tidings"

    def install(self, binary: Path) -> None:
        shutil.copy(binary, self.binary)
        self.binary.chmod(0o755)
        keygen = [str(self.binary), "keyring", "add", str(self.keyring)]
        subprocess.run(keygen, stdout=subprocess.DEVNULL, check=True)
        shutil.chown(self.keyring, SIDE.user)

    @contextlib.asynccontextmanager
    async def cluster(self, part: str, size: int, disk: bool) -> AsyncIterator[Group]:
        progress = f"{part}: {size} agents, {STORAGE[disk]}"
        print(f"{monotonic() - BEGAN:3.0f} s  {progress}", file=sys.stderr)
        group = Group()

        def ready(status: Any) -> bool:
            alive, protocol = status["members"]["alive"], status["protocol"]
            return all([alive == size, status["synced"], protocol["cluster"] == protocol["own"]])

        async with contextlib.AsyncExitStack() as stack:
            data = stack.enter_context(tempfile.TemporaryDirectory(dir=self.folder))
            shutil.chown(data, SIDE.user)
            log, log_file = tempfile.mkstemp(dir=data)
            stack.callback(os.close, log)
            for number in range(size):
                flags = ["--keyring", str(self.keyring)]
                flags += ["--join", group.members[0].gossip] if number else []
                member = Member(self.binary, number, flags, log)
                if disk:
                    member.data_dir = f"{data}/{number}"
                try:
                    await member.start()
                except RuntimeError as error:
                    raise SystemExit(f"FAILED: {error}:\n{tail(log_file)}") from None
                stack.push_async_callback(member.process.wait)
                stack.callback(member.process.kill)
                group.members.append(member)
            await group.agree("joined", ready, 0.2)
            yield group
            await group.have_all_keys()


def tail(file: str) -> str:
    return Path(file).read_text(errors="replace")[-2000:]
