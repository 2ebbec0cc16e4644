"""Stores whose use of the disk is counted, and whose disks can be slowed."""

import mmap
import signal
import struct
import time
from collections import Counter
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

from stores import Kvrocks, Node, Store, Tidings

from tests.harness import CHECKOUT, call, request, require, usage, wait

PRELOAD = CHECKOUT / "target/bench-preload.so"
RESTART_SECONDS = 600


class Disk:
    """The numbers that a node shares with preload.rs."""

    def __init__(self, node: Node) -> None:
        self.path = node.directory.with_suffix(".disk")
        with self.path.open("a+b") as file:
            file.truncate(struct.calcsize("3Q"))
            self.shared = mmap.mmap(file.fileno(), 0)

    def delay(self, read_ms: int = 0, flush_ms: int = 0) -> None:
        struct.pack_into("2Q", self.shared, 0, read_ms, flush_ms)

    def flushes(self) -> int:
        return int(struct.unpack("3Q", self.shared)[2])


class Usage(NamedTuple):
    """The sums of all nodes."""

    seconds: float
    cpu_seconds: float
    flushes: float
    read_bytes: float
    written_bytes: float

    def since(self, earlier: "Usage") -> "Usage":
        return Usage(*(now - then for now, then in zip(self, earlier, strict=True)))


class Metered(Store):
    def launch(self, node: Node, command: list[str]) -> None:
        node.start(["env", f"LD_PRELOAD={PRELOAD}", f"BENCH_DISK={Disk(node).path}", *command])

    def usage(self) -> Usage:
        return Usage(
            time.monotonic(),
            sum(usage.cpu_seconds(node.pid) for node in self.nodes),
            sum(Disk(node).flushes() for node in self.nodes),
            sum(map(read_bytes, self.nodes)),
            sum(usage.written_bytes(node.pid) for node in self.nodes),
        )

    def read_by_threads(self) -> Counter[str]:
        counts: Counter[str] = Counter()
        for node in self.nodes:
            for thread in Path(f"/proc/{node.pid}/task").iterdir():
                with suppress(FileNotFoundError, ProcessLookupError):  # it has just ended
                    counts[(thread / "comm").read_text().strip()] += field(thread / "io", "rchar:")
        return counts

    def memory_bytes(self, name: str) -> int:
        """That of the largest node."""
        return 1024 * max(field(Path(f"/proc/{node.pid}/status"), name) for node in self.nodes)

    def restart(self, node: Node, how: signal.Signals) -> float:
        """Returns the seconds from the new start until the node serves in full."""
        assert node.process
        node.process.process.send_signal(how)
        node.process.process.wait(RESTART_SECONDS)

        began = time.monotonic()
        self.start(node)
        wait(f"{node.title} is ready", lambda: self.is_ready(node), seconds=RESTART_SECONDS)
        return time.monotonic() - began

    def is_ready(self, node: Node) -> bool:
        raise NotImplementedError


class MeteredKvrocks(Metered, Kvrocks):
    def __init__(self, stack: ExitStack) -> None:
        Kvrocks.__init__(self, Path.cwd(), stack)

    def is_ready(self, node: Node) -> bool:
        return node.say("PING") == "+PONG"


class MeteredTidings(Metered, Tidings):
    """It requires signatures, if its build can."""

    def __init__(self, count: int, stack: ExitStack) -> None:
        Tidings.__init__(self, count, Path.cwd(), stack)
        require(self.usage().flushes, "no flush was counted: expected a dynamically linked agent")

    def make_secrets(self) -> None:
        super().make_secrets()
        roles = ["--role=administrator", "--role=voter", "--role=store"]
        for words in [["init"], *(["issue", node.name, *roles] for node in self.nodes)]:
            call([self.program, "authority", *words], cwd=self.scratch, capture_output=True)

    def secret_flags(self, node: Node) -> list[str]:
        return [
            *super().secret_flags(node),
            "--signatures=require",
            f"--certificate={self.scratch / node.name}.cert",
            f"--authorities={self.scratch / 'authorities.txt'}",
        ]

    def is_ready(self, node: Node) -> bool:
        try:
            return "\ntidings_store_ready 1\n" in request(node.address, "GET", "/metrics")[1]
        except OSError:  # it is still starting
            return False


def read_bytes(node: Node) -> int:
    return field(Path(f"/proc/{node.pid}/io"), "rchar:")


def field(file: Path, name: str) -> int:
    return int(file.read_text().partition(name)[2].split()[0])
