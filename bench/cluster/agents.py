"""Starts an agent, gives it orders, and reads what it reports."""

import asyncio
import contextlib
import json
import re
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator
from pathlib import Path

from network import CONTROL_PORT, GOSSIP_PORT, Side

from tests.harness import usage

# What happened (join, failed, leave, reap, update or event), and the name of the member or event.
Report = tuple[str, str]
LINE_BYTES_MAX = 1 << 22


class Refused(OSError):
    """An agent has answered with an error."""


class Agent(ABC):
    process: asyncio.subprocess.Process
    log: int  # where its output goes

    def __init__(self, binary: Path, number: int, side: Side) -> None:
        self.binary, self.side = binary, side
        self.name, self.host = f"n{number:04}", side.address(number)
        self.gossip, self.control = f"{self.host}:{GOSSIP_PORT}", f"{self.host}:{CONTROL_PORT}"

    async def start(self) -> None:
        """Returns when the agent has listed its members for the first time."""
        self.process = await asyncio.create_subprocess_exec(
            self.binary, *self.arguments(), stdout=self.log, stderr=self.log, env={},
            user=self.side.user, group=self.side.user, cwd=self.binary.parent,
        )  # fmt: skip
        async with asyncio.timeout(60):
            while self.process.returncode is None:
                with contextlib.suppress(ConnectionError):
                    return await self.list_members()
                await asyncio.sleep(0.001)
        raise RuntimeError(f"{self.name} has ended with status {self.process.returncode}")

    def cpu_seconds(self) -> float:
        return usage.cpu_seconds(self.process.pid)

    @contextlib.asynccontextmanager
    async def send(self, request: bytes) -> AsyncIterator[asyncio.StreamReader]:
        reader, writer = await asyncio.open_connection(
            self.host, CONTROL_PORT, limit=LINE_BYTES_MAX
        )
        with contextlib.closing(writer):
            writer.write(request)
            yield reader

    @abstractmethod
    def arguments(self) -> list[str]: ...

    @abstractmethod
    def changes(self) -> AsyncIterator[Report]:
        """The changes of its table of members, as early as they can be seen."""

    @abstractmethod
    def deliveries(self) -> AsyncIterator[Report]:
        """What an application hears of."""

    @abstractmethod
    async def list_members(self) -> None: ...

    @abstractmethod
    async def join(self, seed: "Agent") -> None: ...

    @abstractmethod
    async def set_tag(self, key: str, value: str) -> None: ...

    @abstractmethod
    async def emit(self, name: str, payload: str) -> None: ...

    @abstractmethod
    async def leave(self) -> None: ...


class Tidings(Agent):
    """Requests use HTTP/1.0, so that a watch arrives as plain lines and not in chunks."""

    log = asyncio.subprocess.DEVNULL
    data_dir = "off"

    def arguments(self) -> list[str]:
        addresses = ["--bind", self.gossip, "--http", self.control, "--dns", "off"]
        settings = ["--profile", "lan", "--log-level", "warn", "--data-dir", self.data_dir]
        return ["agent", "--name", self.name, *settings, *addresses]

    async def lines(self, request: str, body: str = "") -> AsyncIterator[bytes]:
        head = f"{request} HTTP/1.0\r\nHost: {self.control}\r\nContent-Length: {len(body)}"
        async with self.send(f"{head}\r\n\r\n{body}".encode()) as reader:
            status = await reader.readline()
            if b" 200 " not in status:
                raise Refused(f"{self.name}: {request}: {status + await reader.read()!r}")
            async for line in reader:
                yield line

    async def call(self, request: str, body: str = "") -> None:
        async for _ in self.lines(request, body):
            pass

    async def changes(self) -> AsyncIterator[Report]:
        async for line in self.lines("GET /v1/tidings/watch"):
            match line.startswith(b"data:") and json.loads(line[5:]):
                case {"type": "snapshot", "members": members}:
                    gone = {"failed": "failed", "left": "leave"}
                    for member in members:
                        yield gone.get(member["status"], "join"), member["name"]
                case {"type": "member", "change": change, "name": name}:
                    yield change, name
                case {"type": "event", "name": name}:
                    yield "event", name

    def deliveries(self) -> AsyncIterator[Report]:
        return self.changes()

    async def offer_service(self) -> None:
        await self.call("PUT /v1/agent/service/register", json.dumps({"Name": "web", "Port": 80}))

    async def lookups(self) -> AsyncIterator[set[str]]:
        """The nodes with a passing instance of that service, after each change."""
        index = 0
        while True:
            lines = self.lines(f"GET /v1/health/service/web?passing&index={index}")
            answer = b"".join([line async for line in lines]).decode()
            if not (header := re.search(r"(?i)x-consul-index: (\d+)", answer)):
                raise Refused(f"{self.name}: a lookup has no index")
            index = int(header[1])
            yield set(re.findall(r'"Node":"(\w+)"', answer))

    async def list_members(self) -> None:
        await self.call("GET /v1/agent/members")

    async def join(self, seed: Agent) -> None:
        await self.call(f"PUT /v1/agent/join/{seed.gossip}")

    async def set_tag(self, key: str, value: str) -> None:
        await self.call("PUT /v1/tidings/tags", json.dumps({key: value}))

    async def emit(self, name: str, payload: str) -> None:
        await self.call(f"PUT /v1/event/fire/{name}", payload)

    async def leave(self) -> None:
        await self.call("PUT /v1/agent/leave")
