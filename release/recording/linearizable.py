"""A linearizable store with sorted sets, whose owners crash right after they have answered.

The last transaction is then only in their pending batches.
crates/agent/tests/agent/releases/linearizable.rs expects what is written here.
"""

import shutil
import signal
from contextlib import ExitStack, closing
from pathlib import Path

from tests.harness import free_port, require, wait_long
from tests.store.workload import Connection, Entrance

from .agent import running

WRITTEN = "in-a-batch-and-in-a-record"
PENDING = "only-in-a-pending-batch"
MEMBERS = 2000
LONG_BYTES = 1 << 20
ATTEMPTS = 20


def record(binary: str, folder: Path) -> None:
    """The owners write the records about 10 ms after the answer, so the crash can come too late."""
    for _ in range(ATTEMPTS):
        write_and_crash(binary, folder)
        if max(copies(folder, PENDING)) == 1:
            return

        shutil.rmtree(folder)
        folder.mkdir()

    raise SystemExit("FAILED: the owners have always written the last batch before their crash")


def write_and_crash(binary: str, folder: Path) -> None:
    port = free_port()
    flags = ["--voter", "--store"]

    with ExitStack() as stack:
        a = stack.enter_context(running(binary, folder / "a", *flags, f"--redis=127.0.0.1:{port}"))
        b = stack.enter_context(running(binary, folder / "b", *flags, "--join", a.gossip))
        c = stack.enter_context(running(binary, folder / "c", *flags, "--join", a.gossip))
        for words in ["status --wait", "consensus init a b c", "ring commit"]:
            a.run(words)

        redis = stack.enter_context(closing(Connection(Entrance("a", None, port))))
        fill(redis)
        a.run("store backup store.backup")
        wait_long("all have written the records", lambda: min(copies(folder, WRITTEN)) >= 2)

        for command in ["MULTI", f"SET {{k}}text {PENDING}", "ZINCRBY {k}rank 1 a", "DEL {k}gone"]:
            redis.call(*command.split())
        replies = redis.call("EXEC")
        for owner in [a, b, c]:
            owner.send_signal(signal.SIGKILL)
        require(replies == ["OK", "42", "1"], f"the last transaction: {replies}")


def fill(redis: Connection) -> None:
    for command in [
        "ZADD scores -inf lowest 0.5 half 2 b 2 a 7 removed inf highest",
        "ZREM scores removed",
        "ZADD many " + " ".join(f"{number} m{number}" for number in range(MEMBERS)),
        "SET long " + "x" * LONG_BYTES,
        "ZADD {k}rank 41 a",
        "SET {k}gone value",
        f"SET {{k}}text {WRITTEN}",
    ]:
        redis.call(*command.split())


def copies(folder: Path, value: str) -> list[int]:
    """How often each owner has committed a value: first in its batch, and then as a record."""
    journals = [(folder / name).glob("store/records/*.jnl") for name in "abc"]
    return [sum(file.read_bytes().count(value.encode()) for file in own) for own in journals]
