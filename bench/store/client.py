"""A client that checks each reply, and the counters of what it has cost."""

import socket
from contextlib import ExitStack
from pathlib import Path

from stores import Store

from tests.harness import usage


class RefusedError(Exception):
    pass


class Client:
    def __init__(self, store: Store, stack: ExitStack, place: int = 0) -> None:
        address = ("127.0.0.1", store.nodes[place].redis_port)
        self.socket = stack.enter_context(socket.create_connection(address, 20))
        self.replies = self.socket.makefile("rb")

    def expect(self, command: str, expected: str) -> None:
        words = command.split()
        request = f"*{len(words)}\r\n" + "".join(f"${len(it)}\r\n{it}\r\n" for it in words)
        self.socket.sendall(request.encode())
        reply = self.replies.readline().decode().strip()
        if reply.startswith("$") and reply != "$-1":
            reply = self.replies.readline().decode().strip()
        if reply != expected:
            raise RefusedError(f"{command[:40]} gets {reply}: expected {expected}")


def counters(store: Store) -> list[float]:
    """Microseconds of CPU time, and bytes on loopback and to the disk."""

    def number_after(word: str, path: str) -> int:
        return int(Path(path).read_text().partition(word)[2].split()[0])

    return [
        sum(usage.cpu_seconds(node.pid) for node in store.nodes) * 1e6,
        number_after("lo:", "/proc/net/dev"),
        # A process's `write_bytes` counts a whole large folio when only one block of it is written.
        number_after("pgpgout", "/proc/vmstat") * 1024,
    ]
