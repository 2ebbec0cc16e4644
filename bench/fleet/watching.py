"""Clients that follow a service at their own agent with blocking queries."""

import contextlib
import http.client
import os
import socket
import struct
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from instances import PORT
from secure_hosts import HTTP_PORT, Member

from tests.harness import network_of, require
from tests.harness.access import presenting

SO_TIMESTAMPNS = 35
TIMESPEC = struct.Struct("ll")


class Sight(NamedTuple):
    instances: int
    since: float  # by the wall clock, which the kernel's stamps use


class StampedSocket(socket.socket):
    """Knows when the last bytes arrived, however long Python has taken to read them."""

    arrival: float | None = None

    def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        space = socket.CMSG_SPACE(TIMESPEC.size)
        count, stamps, _, _ = self.recvmsg_into([buffer], space, flags)

        self.arrival = None
        for _, _, stamp in stamps:
            seconds, nanoseconds = TIMESPEC.unpack(stamp)
            self.arrival = seconds + nanoseconds / 1e9
        return count


class Watcher:
    def __init__(self, member: Member, service: str, secret: str) -> None:
        self.name = f"the watcher of {service} at {member.name}"
        self.path = f"/v1/health/service/{service}?passing&stale"
        self.headers = presenting(secret)
        self.sight = Sight(0, 0)
        self.is_over = threading.Event()

        with network_of(member.network.pid):
            self.socket = StampedSocket()
        self.socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        self.socket.connect(("127.0.0.1", HTTP_PORT))

    def follow(self) -> None:
        os.nice(10)  # only this thread, so that reading an answer does not hold up the agents
        connection = http.client.HTTPConnection("127.0.0.1", HTTP_PORT)
        connection.sock = self.socket

        index = "0"
        try:
            while True:
                connection.request("GET", f"{self.path}&index={index}", headers=self.headers)
                index = self.read(connection.getresponse())
        except (OSError, http.client.HTTPException):
            if not self.is_over.is_set():
                raise

    def read(self, response: http.client.HTTPResponse) -> str:
        """Returns the index of the answer."""
        body = response.read()
        require(response.status == 200, f"{self.name}: {response.status} {body!r}")
        assert self.socket.arrival, f"{self.name}: the kernel has not stamped the answer"

        instances = body.count(b'"Port":%d' % PORT)
        if instances != self.sight.instances:
            self.sight = Sight(instances, self.socket.arrival)
        return response.headers["X-Consul-Index"]

    def stop(self) -> None:
        self.is_over.set()
        with contextlib.suppress(OSError):  # the agent has closed it, which `follow` reports
            self.socket.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def running(watchers: Sequence[Watcher]) -> Iterator[None]:
    with ThreadPoolExecutor(len(watchers)) as pool:
        runs = [pool.submit(watcher.follow) for watcher in watchers]
        try:
            yield
        finally:
            for watcher in watchers:
                watcher.stop()
            for watcher, run in zip(watchers, runs, strict=True):
                run.result()
                watcher.socket.close()
