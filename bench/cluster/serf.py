"""An agent of Serf, which takes orders over its RPC protocol."""

import asyncio
import contextlib
import re
from collections.abc import AsyncGenerator, AsyncIterator
from typing import Any

import msgpack
from agents import Agent, Refused, Report


class Serf(Agent):
    """Its RPC stream delays member events by a second or more, so changes come from its log."""

    log = asyncio.subprocess.PIPE

    def arguments(self) -> list[str]:
        addresses = [f"-bind={self.gossip}", f"-rpc-addr={self.control}"]
        return ["agent", f"-node={self.name}", "-profile=lan", "-log-level=info", *addresses]

    async def answers(self, command: str, *body: dict[str, Any]) -> AsyncGenerator[Any, None]:
        handshake = [{"Command": "handshake", "Seq": 0}, {"Version": 1}]
        messages = [*handshake, {"Command": command, "Seq": 1}, *body]
        request = b"".join(msgpack.packb(it, use_bin_type=False) for it in messages)
        unpacker = msgpack.Unpacker(unicode_errors="replace")
        async with self.send(request) as reader:
            while data := await reader.read(1 << 16):
                unpacker.feed(data)
                for answer in unpacker:
                    if answer.get("Error"):
                        raise Refused(f"{self.name}: {command}: {answer['Error']}")
                    if answer.get("Seq") != 0:
                        yield answer
        raise ConnectionResetError(f"{self.name} has closed the connection")

    async def call(self, command: str, *body: dict[str, Any]) -> None:
        async with contextlib.aclosing(self.answers(command, *body)) as answers:
            await anext(answers)

    async def changes(self) -> AsyncIterator[Report]:
        assert self.process.stdout
        async for line in self.process.stdout:
            if found := re.search(rb"serf: EventMember(\w+)(?: \(forced\))?: (\S+)", line):
                yield found[1].decode().lower(), found[2].decode()

    async def deliveries(self) -> AsyncIterator[Report]:
        async for answer in self.answers("stream", {"Type": "*"}):
            if answer.get("Event") == "user":
                yield "event", answer["Name"]
            for member in answer.get("Members", []):
                yield answer["Event"].removeprefix("member-"), member["Name"]

    async def list_members(self) -> None:
        await self.call("members")

    async def join(self, seed: Agent) -> None:
        await self.call("join", {"Existing": [seed.gossip], "Replay": False})

    async def set_tag(self, key: str, value: str) -> None:
        await self.call("tags", {"Tags": {key: value}, "DeleteTags": []})

    async def emit(self, name: str, payload: str) -> None:
        await self.call("event", {"Name": name, "Payload": payload, "Coalesce": False})

    async def leave(self) -> None:
        await self.call("leave")
