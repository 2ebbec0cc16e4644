"""Measures one command on a small and on a large hash or set."""

import socket
import time
from contextlib import ExitStack
from pathlib import Path

from beside_peers import progress
from rounds import FAULTY, Plan, row
from stores import KVROCKS_VERSION, Kvrocks, Store, Tidings

from tests.harness import usage

GROUP = 20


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


def costs(store: Store, client: Client, size: int, groups: int) -> dict[str, list[float]]:
    """For each command, its microseconds and its share of the counters."""
    names = [f"field:{number:014}" for number in range(size)]
    for some in (names[first : first + 500] for first in range(0, size, 500)):
        client.expect(f"HSET h{size} {' '.join(f'{it} {it}' for it in some)}", f":{len(some)}")
        client.expect(f"SADD s{size} {' '.join(some)}", f":{len(some)}")
    store.settle()
    samples: dict[str, list[list[float]]] = {}
    for group in range(groups):
        some, value = (
            [names[(group * GROUP + it) * 7919 % size] for it in range(GROUP)],
            f"{group:020}",
        )
        client.expect(f"SREM s{size} {' '.join(some)}", f":{GROUP}")
        for command, expected in [
            (f"HSET h{size} {{}} {value}", ":0"),
            (f"HGET h{size} {{}}", value),
            (f"SADD s{size} {{}}", ":1"),
            (f"SISMEMBER s{size} {{}}", ":1"),
        ]:
            time.sleep(0.005)  # for the third copy of the last write
            before, began = counters(store), time.perf_counter()
            for name in some:
                client.expect(command.format(name), expected)
            took = (time.perf_counter() - began) * 1e6
            used = [new - old for new, old in zip(counters(store), before, strict=True)]
            samples.setdefault(command.split()[0], []).append([took, *used])
    return {
        name: [sum(column) / (groups * GROUP) for column in zip(*rows, strict=True)]
        for name, rows in samples.items()
    }


def collections(plan: Plan, root: Path, stack: ExitStack) -> str:
    kvrocks, rows, groups = Kvrocks(root, stack), [], 4 * plan.rounds
    kvrocks.flush_each_write()
    for store in (Tidings(3, root, stack), kvrocks):
        for size in (100, min(plan.keys, 100_000)):
            progress(f"{store.name}: {size:,} fields")
            try:
                for name, all_costs in costs(store, Client(store, stack), size, groups).items():
                    cells = (f"{it:,.0f}" for it in all_costs)
                    rows.append((f"`{name}`", store.name, f"{size:,}", *cells))
            except RefusedError as error:
                FAULTY.append(f"{store.name} with {size:,} fields: {error}")
    table = "\n".join(row(*cells) for cells in sorted(rows, key=lambda cells: cells[0]))
    return f"""\
| command | system | fields or elements | µs | µs of CPU, servers | bytes on the network | \
bytes to the disks |
|---|---|--:|--:|--:|--:|--:|
{table}

One client sends {groups * GROUP} commands of each kind, one at a time, and the cells are their \
means. Names and values have 20 bytes. `HSET` changes a field, and
`SADD` adds an element. Tidings has three nodes. Kvrocks {KVROCKS_VERSION} has one, and flushes \
each write. The bytes are the kernel's counts:
all packets on loopback with their headers, and all blocks that the machine writes, also for the \
journal of the file system.
The blocks that a read seems to write are the delayed last commit of the writes before it.
"""
