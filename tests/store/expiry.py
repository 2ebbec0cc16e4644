"""Passes ten times the disks' size through a store whose fourth member is dead or full.

The values have 100 kB and live for two seconds. No write may fail, and that member can be removed.
"""

import os
import shutil
import sys
import time
from contextlib import closing
from pathlib import Path

from tests.harness import TIDINGS, Agent, Cluster, call, require, wait
from tests.redis.comparison import Connection
from tests.redis.servers import ask, start

DISK_BYTES = 120 << 20
LITTLE_ROOM = 8 << 20  # less than a member's reserve
VALUE_BYTES = 100_000
WRITES = 10 * DISK_BYTES // VALUE_BYTES
WRITES_PER_SECOND = 30
PIPELINE = 6


class SmallDisks(Cluster):
    def add(self, name: str, *flags: str, binary: Path | str = TIDINGS) -> Agent:
        disk = Path(f"disk-{time.monotonic_ns()}").absolute()
        disk.mkdir()
        call(["mount", "--no-mtab", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", disk])

        first = next(iter(self.agents.values()), None)
        self.agents[name] = Agent(name, first, flags, binary, data_dir=disk / "data")
        return self.agents[name].start()


def fill_disk(agent: Agent) -> None:
    disk = agent.data.parent
    call(["fallocate", "--length", shutil.disk_usage(disk).free - LITTLE_ROOM, disk / "filler"])

    def is_full() -> bool:
        members = agent.ask("GET", "/v1/tidings/ring")["members"]
        return any(member["report"] and member["report"]["full"] for member in members)

    wait("the member is full", is_full)


def write_values(port: int) -> None:
    began = time.monotonic()
    with closing(Connection(port, 2)) as connection:
        for first in range(0, WRITES, PIPELINE):
            due = time.monotonic() + PIPELINE / WRITES_PER_SECOND
            keys = [b"value%d" % number for number in range(first, first + PIPELINE)]
            writes = [[b"SET", key, os.urandom(VALUE_BYTES), b"EX", b"2"] for key in keys]
            for reply in connection.ask(writes):
                require(reply == (b"+", b"OK"), f"after {first} writes: {reply}")

            if first % (200 * PIPELINE) == 0:
                print(f"{first} of {WRITES} writes in {time.monotonic() - began:.0f} s", flush=True)
            time.sleep(max(0, due - time.monotonic()))


def main() -> None:
    troubles = {"dead": Agent.kill, "full": fill_disk}
    for name in sys.argv[1:] or troubles:
        require(name in troubles, f"no case {name!r}: expected dead or full")
        with SmallDisks() as cluster:
            port = start(cluster, "abcd")[0]
            require(ask(port, b"SET", b"lasting", b"value") == b"OK", "the first write has failed")

            troubles[name](cluster.agents["d"])
            write_values(port)

            cluster.agents["a"].run("ring commit --remove d")
            require(ask(port, b"GET", b"lasting") == b"value", "a key without a lifetime is lost")
        print(f"no write has failed beside a {name} member, and its removal has ended")


if __name__ == "__main__":
    main()
