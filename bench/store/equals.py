"""Compares one member with Kvrocks, and three with etcd and with a replicated Valkey."""

from contextlib import ExitStack
from pathlib import Path
from statistics import median

import loads
from beside_peers import progress
from loads import CLIENTS, Load, Result
from rounds import FAULTY, FILL_SECONDS, Plan, fill, in_turns, load_of, rate_table, row
from stores import KVROCKS_VERSION, Kvrocks, Tidings, Valkey
from voters import Etcd

ONE, THREE = "one member", "three members"
VALKEY = "Valkey with two replicas"
PAIRS = [(ONE, "Kvrocks"), (THREE, "etcd"), (THREE, VALKEY)]
COMMANDS = {"`SET`": "write", "`GET`": "read"}


def equals(plan: Plan, root: Path, stack: ExitStack) -> str:
    plan = plan._replace(round_seconds=min(plan.round_seconds, 3))
    sizes = {"cached": plan.keys // 5, "uncached": 2 * plan.keys}
    kvrocks, etcd = Kvrocks(root, stack), Etcd(root, stack)
    stores = {
        ONE: Tidings(1, root, stack),
        "Kvrocks": kvrocks,
        THREE: Tidings(3, root, stack),
        VALKEY: Valkey(3, root, stack),
    }
    etcd.found()
    leader = [etcd.settled_leader().address]

    results: dict[str, list[Result]] = {}
    filled = 0
    for size, keys in sizes.items():
        kvrocks.flush_each_write("no")
        for store in stores.values():
            fill(store, filled, keys)
        filled = keys
        kvrocks.flush_each_write()
        progress(f"filling etcd to {keys:,} keys")
        loads.run(Load("etcd-fill", leader, etcd.voters, clients=200), keys, FILL_SECONDS)

        for command, mode in COMMANDS.items():
            work = {name: load_of(mode, store) for name, store in stores.items()}
            if mode == "write":
                work[VALKEY] = work[VALKEY]._replace(option="waitaof")
            work["etcd"] = Load("etcd" if mode == "write" else "etcd-read", leader, etcd.voters)

            # The first round would pay for cold caches, and for the compactions after the fill.
            all_rounds = in_turns(plan._replace(keys=keys, rounds=1 + plan.rounds), work)
            for name, runs in all_rounds.items():
                label = f"{command}, {size}: {name}"
                results[label] = runs[1:]
                if name in (ONE, THREE) and any(run.faults for run in runs):
                    FAULTY.append(label)

    return f"""\
{ratios(results, list(sizes))}

{rate_table("requests", results)}

{CLIENTS} clients, each with one connection and one request at a time, choose among \
{sizes["cached"]:,} keys (cached) or {sizes["uncached"]:,} (uncached) at random.
All keys exist before the first round. After a round to warm up, the systems take turns in \
{plan.rounds} rounds of {plan.round_seconds} s. That includes some compaction, but not \
that of hours.

- **Tidings** has its default quorums, and the clients are spread over its members. A member's \
cache holds about 400,000 of these records. The others come from the kernel's page cache.
- **Kvrocks** {KVROCKS_VERSION} is one node that flushes each write. Its default cache has room \
for all keys of both sizes.
- **etcd** has three members, and the clients ask its leader. Its reads are linearizable. It \
keeps the index of all keys in memory.
- **Valkey** has `appendfsync always`, and each `SET` waits for the disk of one replica \
(`WAITAOF 1 1`). Reads ask only the primary, which has all keys in memory.
  `WAITAOF` goes in the same packet as its `SET`, and no node rewrites its log.

Each replica of Tidings [reads the old record](../../design/store.md#cold-reads), merges it and \
keeps its files sorted, where Valkey appends to a log. So with few cores, the CPU limits the \
writes of Tidings.
More clients share more packets and flushes, which raises the rate. The design explains \
[why a write takes two rounds](../../design/ordering.md#why-a-write-takes-two-rounds).
"""


def ratios(results: dict[str, list[Result]], sizes: list[str]) -> str:
    lines = [row("Tidings to its peer", "rate", "CPU time for a request"), "|---|--:|--:|"]
    for name, peer in PAIRS:
        for command in COMMANDS:
            for size in sizes:
                ours = results[f"{command}, {size}: {name}"]
                theirs = results[f"{command}, {size}: {peer}"]
                rate = median(run.rate for run in ours) / median(run.rate for run in theirs)
                label = f"{name} to {peer}: {command}, {size}"
                lines.append(row(label, f"{rate:.2f}", f"{cpu(ours) / cpu(theirs):.2f}"))
    return "\n".join(lines)


def cpu(runs: list[Result]) -> float:
    return median(run.servers_cpu / run.answers for run in runs)
