"""An authority, and agents that each have a keyring, a certificate and a folder of their own."""

import asyncio
import contextlib
import json
import os
import re
import shutil
import subprocess
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from pathlib import Path
from time import monotonic
from typing import Any

import network
from agents import Agent, Refused, Report, Tidings
from cluster import Cluster
from isolation import Place

SERVICE = "web"
INSTANCES = f"/v1/health/service/{SERVICE}?passing"
PATIENCE = 30  # seconds for anything that must happen, but is not timed


class Authority:
    """The operator's machine, which is no member."""

    def __init__(self, place: Place) -> None:
        self.place, self.folder = place, place.binary.with_name("offline")
        self.folder.mkdir(0o700)
        self.run("keyring", "add", "keyring")
        self.run("authority", "init")

    def run(self, *words: str) -> None:
        command = [str(self.place.binary), *words]
        subprocess.run(command, cwd=self.folder, env={}, check=True, stdout=subprocess.DEVNULL)

    def read(self, file: str) -> bytes:
        return (self.folder / file).read_bytes()


class Host(Tidings):
    """Its settings are in a file, so that a reload can change them."""

    def __init__(
        self, authority: Authority, number: int, mode: str, *, disk: bool, service: bool
    ) -> None:
        super().__init__(authority.place.binary, number, network.SIDES[number % 2])
        self.authority = authority
        self.folder = self.binary.with_name(self.name)
        self.folder.mkdir()
        shutil.chown(self.folder, self.side.user)
        log = authority.place.logs / f"{self.name}.log"
        self.log = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        self.reports: list[Report] = []
        self.settings: dict[str, object] = {
            "keyring": self.put("keyring", authority.read("keyring"))
        }
        if disk:
            self.data_dir = str(self.folder / "data")
        if service:
            definition = f'name = "{SERVICE}"\nport = 8080\n'
            self.settings["services"] = self.put("service.toml", definition.encode())
        self.set_mode(mode)

    def put(self, file: str, content: bytes) -> str:
        path = self.folder / file
        path.touch(0o600)
        path.write_bytes(content)
        shutil.chown(path, self.side.user)
        return str(path)

    def configure(self, **settings: object) -> None:
        self.settings |= settings
        lines = [f"{name} = {json.dumps(value)}\n" for name, value in self.settings.items()]
        self.put("settings.toml", "".join(lines).encode())

    def set_mode(self, mode: str) -> None:
        if mode != "off" and "certificate" not in self.settings:
            self.authority.run("authority", "issue", self.name, "--service", SERVICE)
            for setting, file in [
                ("certificate", f"{self.name}.cert"),
                ("authorities", "authorities.txt"),
            ]:
                self.settings[setting] = self.put(file, self.authority.read(file))
        self.configure(signatures=mode)

    def arguments(self) -> list[str]:
        return [*super().arguments(), "--config", str(self.folder / "settings.toml")]

    async def changes(self) -> AsyncIterator[Report]:
        async for report in super().changes():
            self.reports.append(report)
            yield report

    async def answer(self, path: str) -> tuple[bytes, Any]:
        """The headers and the body."""
        text = b"".join([line async for line in self.lines(f"GET {path}")])
        headers, _, body = text.partition(b"\r\n\r\n")
        return headers, json.loads(body)

    async def get(self, path: str) -> Any:
        return (await self.answer(path))[1]

    async def keys(self, prefix: str) -> dict[str, str]:
        """The values are in Base64."""
        try:
            return {it["Key"]: it["Value"] for it in await self.get(f"/v1/kv/{prefix}?recurse")}
        except Refused as error:
            if " 404 " not in str(error):
                raise
            return {}

    async def is_ready(self) -> bool:
        with contextlib.suppress(Refused):
            await self.call("GET /readyz")
            return True
        return False

    async def reload(self) -> None:
        await self.call("PUT /v1/tidings/reload")


@contextlib.asynccontextmanager
async def running(agents: Sequence[Agent]) -> AsyncIterator[Cluster]:
    """A cluster whose agents are killed at the end, also those that it no longer follows."""
    async with asyncio.TaskGroup() as tasks:
        cluster = Cluster(list(agents), tasks)
        try:
            yield cluster
        finally:
            await cluster.kill([it for it in {*agents, *cluster.running} if hasattr(it, "process")])


async def holds(
    hosts: Iterable[Host], condition: Callable[[Host], Awaitable[bool]], limit: float = PATIENCE
) -> list[str]:
    """Waits until the condition has held for each host. Returns those for which it has not."""
    deadline, waiting = monotonic() + limit, list(hosts)
    while (waiting := [it for it in waiting if not await condition(it)]) and monotonic() < deadline:
        await asyncio.sleep(0.02)
    return [host.name for host in waiting]


async def expect(
    hosts: Iterable[Host], condition: Callable[[Host], Awaitable[bool]], what: str
) -> None:
    if names := await holds(hosts, condition):
        raise RuntimeError(f"after {PATIENCE} s, these agents do not {what}: {', '.join(names)}")


async def expect_mode(hosts: Sequence[Host], mode: str) -> None:
    """A figure means nothing unless the agents really are in the mode that it names."""

    async def has_mode(host: Host) -> bool:
        report = await host.get("/v1/tidings/signatures")
        modes = [member["mode"] for member in report.get("members") or []]
        expected = [] if mode == "off" else [mode] * len(hosts)
        return bool(report["mode"] == mode and modes == expected)

    await expect(hosts, has_mode, f"see all members in the mode {mode}")


async def expect_services(hosts: Sequence[Host]) -> None:
    async def lists_all(host: Host) -> bool:
        return len(await host.get(INSTANCES)) == len(hosts)

    await expect(hosts, lists_all, "list the services of all members")


def failures(hosts: Iterable[Host]) -> int:
    """How often these agents have reported a member as failed."""
    return sum(kind == "failed" for host in hosts for kind, _ in host.reports)


def alarms(hosts: Iterable[Host]) -> Counter[str]:
    """For each alarm, how many of these agents have it in their logs."""
    found: Counter[str] = Counter()
    for host in hosts:
        log = Path(host.authority.place.logs, f"{host.name}.log").read_text(errors="replace")
        found.update(set(re.findall(r"alarm: (\w+)", log)))
    return found
