"""Neither a stopped agent nor a client that gives up leaves a wrong result. Valkey is the control.

Each flush of the disks takes 5 ms more, and much longer while a client is to lose its patience.
"""

import os
import signal
import socket
import struct
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from typing import Any
from unittest.mock import patch

from tests.harness import Agent, Cluster, require, wait
from tests.redis.disks import FLUSH_MS, NUMBERS, slow_disks
from tests.redis.servers import ask, start, start_valkey
from tests.store.workload import Connection, Entrance, ErrorReply

ACCOUNTS = [f"{{bank}}{number}" for number in range(50)]
FIELDS = [f"{number:0100}" for number in range(10_000)]


def connect(port: int) -> closing[Connection]:
    return closing(Connection(Entrance("", None, port)))


def send(client: Connection, commands: list[str]) -> None:
    client.socket.sendall("".join(f"{command}\r\n" for command in commands).encode())


def pipeline(client: Connection, commands: list[str]) -> list[Any]:
    send(client, commands)
    return [client.reply() for _ in commands]


@contextmanager
def flushes_of(milliseconds: int) -> Iterator[None]:
    def delay(milliseconds: int) -> None:
        with NUMBERS.open("r+b") as file:
            file.seek(8)
            file.write(struct.pack("Q", milliseconds))

    delay(milliseconds)
    yield
    delay(FLUSH_MS)


@contextmanager
def repeating(port: int, commands: Callable[[int], list[str]]) -> Iterator[list[float]]:
    """Sends transactions until the block or the connection ends, and yields their times."""
    done, seconds = threading.Event(), list[float]()

    def repeat() -> None:
        with connect(port) as client, suppress(ConnectionError, ErrorReply):
            while not done.is_set():
                began = time.monotonic()
                pipeline(client, ["MULTI", *commands(len(seconds)), "EXEC"])
                seconds.append(time.monotonic() - began)

    with ThreadPoolExecutor() as pool:
        repeated = pool.submit(repeat)
        try:
            wait("a transaction has run", lambda: seconds)
            yield seconds
        finally:
            done.set()
        repeated.result()


def check_refusal(port: int) -> None:
    with connect(port) as client:
        pipeline(client, ["MULTI", "DECRBY ada 10", "INCRBY bob 10"])
        try:
            require(False, f"a transfer over two slots has run: {client.call('EXEC')}")
        except ErrorReply as error:
            require(str(error).startswith("CROSSSLOT"), str(error))
        require(client.call("MGET", "ada", "bob") == [None, None], "a part of it has run")


def check_stop(agent: Agent, port: int, other: int, how: int) -> None:
    def pay(_: int) -> list[str]:
        return ["DECRBY {bank}payer 50", *(f"INCRBY {account} 1" for account in ACCOUNTS)]

    def set_many(number: int) -> list[str]:
        keys = [f"page:{how}:{number}:{place}" for place in range(200)]
        return [f"MSET {' x '.join(keys)} x", *(f"EXPIRE {key} 600" for key in keys)]

    def is_balanced() -> bool:
        with connect(other) as reader, suppress(ErrorReply):
            balances = reader.call("MGET", "{bank}payer", *ACCOUNTS)
            require(sum(map(int, balances)) == 0, f"a part of a payment shows: {balances}")
            return True
        return False

    with flushes_of(30), repeating(port, pay), repeating(port, set_many):
        require(all(is_balanced() for _ in range(20)), "the accounts cannot be read")
        agent.stop(how)
    wait("the accounts can be read", is_balanced)

    agent.start()
    with connect(other) as reader:
        keys = reader.call("KEYS", f"page:{how}:*")
        require("-1" not in pipeline(reader, [f"TTL {key}" for key in keys]), "a key lacks its TTL")


def check_abandoned(port: int, commands: list[str], keys: list[str], flush_ms: int) -> None:
    with connect(port) as client:
        with flushes_of(flush_ms), connect(port) as impatient:
            send(impatient, commands)
            time.sleep(1)
        require(set(pipeline(client, [f"SET {key} new" for key in keys])) == {"OK"}, "SET")

        time.sleep(2)
        client.socket.settimeout(120)
        client.call("KEYS", "none")  # it waits for the end of a flush
        values = set(client.call("MGET", *keys))
        require(values == {"new"}, f"{commands[0]} has undone later writes")


def check_closed_side(port: int) -> None:
    with connect(port) as client:
        send(client, ["INCR counter"] * 5000)
        client.socket.shutdown(socket.SHUT_WR)
        replies = [int(client.reply()) for _ in range(5000)]
        require(replies == list(range(1, 5001)), "a client like nc is not served")


def check_large_hash(port: int) -> str:
    def move(number: int) -> list[str]:
        first, second = (FIELDS[factor * number % len(FIELDS)] for factor in (7919, 104_729))
        return [f"HINCRBY large {first} -1", f"HINCRBY large {second} 1"]

    with connect(port) as client:
        for first in range(0, len(FIELDS), 1000):
            client.call("HSET", "large", *" 0 ".join([*FIELDS[first : first + 1000], ""]).split())
        with repeating(port, move) as seconds:
            for _ in range(5):
                total = sum(map(int, client.call("HGETALL", "large")[1::2]))
                require(total == 0, f"HGETALL shows a state that never existed: the sum is {total}")
    return f"the slowest of {len(seconds)} writes beside HGETALL took {max(seconds):.2f} s"


def check_clients(server: str, port: int) -> None:
    prices = [f"price:{number}" for number in range(200)]
    check_abandoned(port, [f"SET {key} old" for key in prices], prices[-20:], 1200)
    check_closed_side(port)
    print(f"{server}: {check_large_hash(port)}", flush=True)
    check_abandoned(port, ["FLUSHDB"], prices, 60)


def main() -> None:
    with Cluster() as cluster, patch.dict(os.environ, slow_disks()):
        check_clients("Valkey", start_valkey()[1])

        ports = start(cluster, "abc")
        check_refusal(ports[0])
        for how in (signal.SIGKILL, signal.SIGTERM):
            check_stop(cluster.agents["b"], ports[1], ports[0], how)
            wait("all members answer", lambda: ask(ports[1], b"EXISTS", b"k") == b"0")
        check_clients("Tidings", ports[0])
    print("no transfer shows in part, no key lacks its TTL, and no later write is undone")


if __name__ == "__main__":
    main()
