"""Backends whose true state is known, and clients that compare lookups with it."""

import contextlib
import enum
import json
import socket
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from secure_hosts import Member

from tests.harness import network_of

PORT = 8080
SERVICE = {
    "Name": "web",
    "Port": PORT,
    "Check": {"HTTP": f"http://127.0.0.1:{PORT}/", "Interval": "10s"},
}
SAMPLE_SECONDS = 0.1
ANSWER = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"


class State(enum.Enum):
    HEALTHY = enum.auto()
    RETIRING = enum.auto()  # it still works, but nobody wants it offered
    DEAD = enum.auto()  # it accepts connections, and answers none


class Backend:
    """An HTTP server on the host of a member."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self.state = State.HEALTHY
        with network_of(member.network.pid):
            self.listener = socket.create_server(("127.0.0.1", PORT))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        while True:
            connection, _ = self.listener.accept()
            threading.Thread(target=self.answer, args=[connection], daemon=True).start()

    def answer(self, connection: socket.socket) -> None:
        # The agent that asks may be killed at any moment.
        with connection, contextlib.suppress(ConnectionError):
            connection.recv(4096)
            while self.state == State.DEAD:
                time.sleep(SAMPLE_SECONDS)
            connection.sendall(ANSWER)


@dataclass
class Mistakes:
    """In instance-seconds."""

    dead_offered: float = 0
    healthy_hidden: float = 0


class Client(enum.Enum):
    """How it finds the healthy instances."""

    PASSING = "`?passing`"
    CHECKS = "reading the checks"


def offered(observer: Member, client: Client = Client.PASSING) -> set[str] | None:
    """The addresses of the instances that this client would use, or `None` after an error."""
    query = "?passing" if client == Client.PASSING else ""
    path = f"/v1/health/service/{SERVICE['Name']}{query}"
    status, text = observer.send("GET", path, None, observer.operator_token)
    if status != 200:
        return None

    return {
        entry["Node"]["Address"]
        for entry in json.loads(text)
        if all(check["Status"] != "critical" for check in entry["Checks"])
    }


@contextlib.contextmanager
def counting(observer: Member, backends: Sequence[Backend]) -> Iterator[dict[Client, Mistakes]]:
    """Like a proxy, each client keeps its last list after an error."""
    of_clients = {client: Mistakes() for client in Client}
    is_over = threading.Event()

    def sample(client: Client) -> None:
        mistakes = of_clients[client]
        listed: set[str] = set()
        sampled_at = time.monotonic()
        while not is_over.wait(SAMPLE_SECONDS):
            answer = offered(observer, client)
            listed = listed if answer is None else answer
            passed = time.monotonic() - sampled_at
            sampled_at += passed

            for backend in backends:
                is_listed = backend.member.address in listed
                mistakes.dead_offered += passed * (is_listed and backend.state == State.DEAD)
                mistakes.healthy_hidden += passed * (
                    not is_listed and backend.state == State.HEALTHY
                )

    with ThreadPoolExecutor(len(Client)) as pool:
        samplings = [pool.submit(sample, client) for client in Client]
        try:
            yield of_clients
        finally:
            is_over.set()
        for sampling in samplings:
            sampling.result()
