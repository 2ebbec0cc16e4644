"""Measures the store with sessions, beside Kvrocks. Start it with bench/sessions/run."""

import argparse
import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

import large_stores
import sections
import slow_disks
import small_changes
from rounds import FAULTY
from stores import KVROCKS_VERSION
from visitors import Scale

from tests.harness import peers, require
from tests.harness.isolation import isolated

Work = Callable[[Scale, ExitStack], str]

FULL = Scale(keys=1_000_000, seconds=60)
QUICK = Scale(keys=5_000, seconds=2)
PARTS: dict[str, tuple[str, Work]] = {
    "members": ("Three members", large_stores.members),
    "growth": ("Ten times the sessions", large_stores.growth),
    "expiry": ("The flushes of an expired key", small_changes.expiry),
    "touch": ("A new lifetime for a large value", small_changes.touch),
    "cold": ("Beside cold reads", slow_disks.cold_reads),
    "slow": ("One slow disk", slow_disks.slow_flushes),
}
HEAD = f"""\
# Sessions in the store

A session is a key of 20 bytes with a lifetime, and a value of 500 bytes that hardly compresses.
Servers and clients share one machine, its loopback and its disk, and the clients verify every
reply. Each member of Tidings is also a voter, encrypts its traffic and requires signatures. The
Redis port has no TLS. Kvrocks {KVROCKS_VERSION} has one node, and flushes each write. Both have
their default caches.

Bytes read are `rchar` of the whole process. So they include compactions, the search for dead space,
and what the kernel has cached; for Kvrocks also the requests. Bytes written are `write_bytes`.
Where Linux caches files in units larger than a page, that counts a whole unit for each flush. The
journal of Tidings can get such units, so the device may receive as little as a tenth of that
figure. A preloaded library counts `fsync` and `fdatasync`, and adds the delays of a slow disk. The
time of a request includes any wait behind the previous one on its connection.

The stores are loaded in pipelines. The first 95 % of the keys come in the order of the files: by
slot for Tidings, and by name for Kvrocks. The others come in 1,024 sorted ranges, in a random
order. That is faster than the writes of real clients, and leaves tidier files than months of use
would. Kvrocks is loaded without flushes and then restarted, which empties its caches.
"""


def parse() -> argparse.Namespace:
    sizes = argparse.ArgumentParser(add_help=False)
    sizes.add_argument("--keys", type=int, help=f"scales all stores; {FULL.keys} by default")
    sizes.add_argument("--seconds", type=int, help=f"scales all windows; {FULL.seconds} by default")
    sizes.add_argument("--alone", action="store_true", help="no Kvrocks in members and growth")
    options = sections.parse(__doc__, PARTS, sizes)

    for name, least in [("keys", QUICK.keys), ("seconds", QUICK.seconds)]:
        value = getattr(options, name)
        require(value is None or value >= least, f"--{name} {value}: expected at least {least}")
    return options


def measure(options: argparse.Namespace) -> None:
    def section(work: Work, is_quick: bool) -> str:
        usual = QUICK if is_quick else FULL
        scale = Scale(options.keys or usual.keys, options.seconds or usual.seconds, options.alone)
        with ExitStack() as stack:
            return work(scale, stack)

    parts = {name: (title, partial(section, work)) for name, (title, work) in PARTS.items()}
    sections.run(options, HEAD, parts)
    require(not FAULTY, f"requests have failed: {'; '.join(FAULTY)}")


if __name__ == "__main__":
    chosen = parse()
    peers.install(["kvrocks"])
    logs = "-".join(["bench-sessions", *chosen.parts])
    sys.exit(isolated(logs, partial(measure, chosen), on_disk=True))
