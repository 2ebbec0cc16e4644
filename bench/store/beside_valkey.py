"""Measures the store beside Valkey, Kvrocks and etcd. Each part makes one section."""

import argparse
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, redirect_stdout
from pathlib import Path
from statistics import mean

import loads
from beside_peers import progress
from equals import equals
from joins import joins
from loads import CLIENTS, Load, Result
from provenance import release
from recovering import recovering
from rounds import (
    FAULTY,
    FULL,
    QUICK,
    Plan,
    fill,
    in_turns,
    load_of,
    rate_table,
    ratio,
    row,
    spread,
)
from stores import VALKEY_VERSION, Node, Store, Tidings, Valkey, ValkeyCluster
from voters import ETCD_VERSION, Etcd
from width import width

FAILURES = {"killed": Node.kill, "silent": Node.freeze}
# Long enough for both systems to declare the node failed.
SECONDS_AFTER = {"killed": 4, "silent": 10}


def rates(plan: Plan, root: Path, stack: ExitStack) -> str:
    three, six, valkey = Tidings(3, root, stack), Tidings(6, root, stack), Valkey(3, root, stack)
    etcd = Etcd(root, stack)
    etcd.found()
    for store in (three, six, valkey):
        fill(store, 0, plan.keys)
    writing = {
        "Tidings": load_of("write", three),
        "Tidings, six nodes": load_of("write", six),
        "Valkey, `WAITAOF 1 1`": load_of("write", valkey, "waitaof"),
        "Valkey, without waiting for a replica": load_of("write", valkey),
        "etcd": Load("etcd", [etcd.settled_leader().address], etcd.voters),
    }
    reading = {
        "Tidings, R = 1": load_of("read", three, "QUORUM R 1"),
        "Tidings, R = 2": load_of("read", three),
        "Tidings, six nodes, R = 1": load_of("read", six, "QUORUM R 1"),
        "Tidings, six nodes, R = 2": load_of("read", six),
        "Valkey": load_of("read", valkey),
    }
    writes, reads = in_turns(plan, writing), in_turns(plan, reading)
    ours, ours_six, durable, *_ = writes.values()
    one, two, six_one, six_two, of_valkey = reads.values()
    return f"""\
| Tidings to the faster peer, Valkey {VALKEY_VERSION} | ratio |
|---|--:|
{ratio("durable writes, to Valkey with `WAITAOF 1 1`", ours, durable)}
{ratio("reads at R = 1, to Valkey", one, of_valkey)}
{ratio("reads at R = 2, the default, to Valkey", two, of_valkey)}
{ratio("six nodes: durable writes, to Valkey with `WAITAOF 1 1`", ours_six, durable)}
{ratio("six nodes: reads at R = 1, to Valkey", six_one, of_valkey)}
{ratio("six nodes: reads at R = 2, to Valkey", six_two, of_valkey)}

{rate_table("writes", writes)}

{rate_table("reads", reads)}

{CLIENTS} clients, each with one connection and one request at a time, choose among {plan.keys:,} \
keys at random. The systems
take turns, in {plan.rounds} rounds of {plan.round_seconds} s. That includes some compaction, \
but not that of hours. After each round of writes,
the written keys are read back. CPU time is per request, for all servers together.

- **Tidings** has three nodes unless the row says six, three copies and W = 2. The clients are \
spread over all nodes and
  ignore who owns a key, so six nodes forward half of the requests. After the load, each of the \
three nodes had an RSS of {loads.rss_megabytes(three.nodes):,.0f} MB.
  A node's cache holds about 400,000 of these records.
- **Valkey** has a primary, which the clients ask, and two replicas. All have `appendfsync always` \
and never rewrite their log.
  `WAITAOF` goes in the same packet as its `SET`. Without it, an acknowledged write is on one disk \
only.
- **etcd** puts all its writes into one order, where Tidings orders those of each slot.
  It has three members and starts empty. The clients ask its leader over gRPC, each from its \
own thread.
"""


def pipelines(_plan: Plan, _root: Path, _stack: ExitStack) -> str:
    """The script starts itself again in namespaces, so it needs a process of its own."""
    script = Path(__file__).with_name("pipelines.py")
    table = subprocess.check_output([sys.executable, "-B", script], text=True)
    return f"""\
{table}
`bench/store/pipelines.py` uses one connection to one of three members. Valkey is one process with \
`appendfsync always`.
Each command of a pipeline has a key of its own. The times are medians of seven pipelines, or of \
five scans.

Unlike `INCR`, a script [first runs on another thread](../../design/redis.md#scripts), on the \
agent's own copies of its keys.
The slowest script and the large flush come from one run each.
"""


def fail_one(store: Store, how: str, turn: int) -> Result:
    others = list(store.entrances())
    victim = others.pop(turn % len(others))

    def fail() -> None:
        time.sleep(1 + random.random())  # so it falls anywhere between heartbeats and probes
        FAILURES[how](victim)

    load = Load("persist", [node.redis for node in others], [])
    result = loads.run(load, 100 * CLIENTS, 2 + SECONDS_AFTER[how], fail)
    progress(f"{store.name}: a stall of {result.longest * 1000:,.0f} ms, {result.faults} faults")
    victim.kill()
    store.start(victim)
    store.settle()
    return result


def kills(plan: Plan, root: Path, stack: ExitStack) -> str:
    stores = [Tidings(3, root, stack), ValkeyCluster(root, stack)]
    rows = []
    for how in FAILURES:
        rounds = [[fail_one(store, how, turn) for store in stores] for turn in range(plan.rounds)]
        both = list(zip(*rounds, strict=True))
        stalls = [spread([it.longest * 1000 for it in runs]) for runs in both]
        failed = [sum(it.errors for it in runs) for runs in both]
        wrong = [sum(it.misses + it.wrong for it in runs) for runs in both]
        if failed[0] or wrong[0]:
            FAULTY.append(f"a {how} node")
        rows += [
            row(f"{how}: the longest stall, ms", *stalls),
            row(f"{how}: requests", *(f"{sum(it.answers for it in runs):,}" for runs in both)),
            row(f"{how}: requests that failed at first", *failed),
            row(f"{how}: reads that lacked an acknowledged write", *wrong),
        ]
    table = "\n".join(rows)
    return f"""\
| | Tidings | Valkey Cluster {VALKEY_VERSION} |
|---|--:|--:|
{table}

Tidings has three nodes. Valkey Cluster has three primaries with a replica each, \
`cluster-node-timeout 1000`,
`cluster-require-full-coverage no` and no disk. In each of {plan.rounds} rounds, a node or a \
primary gets SIGKILL, and the load goes on
for at least {SECONDS_AFTER["killed"]} s. A silent node gets SIGSTOP instead, which closes no \
connection, and the load goes on for {SECONDS_AFTER["silent"]} s.
The node restarts and catches up before the next round.

{CLIENTS} clients alternate between `GET` and `SET` at the two other nodes or primaries. They \
follow `MOVED`, and repeat a failed
request every 5 ms. A stall is the time from the first attempt of a request to its success. A \
client that waits sends nothing else,
so the count of failed requests is about one for each client that meets the failure.
After `MOVED`, a client waits 100 ms for an answer before it asks its own server again.
"""


def memory(plan: Plan, root: Path, stack: ExitStack) -> str:
    sizes = []
    for store in [Tidings(1, root, stack), Valkey(1, root, stack)]:
        for first, keys in [(0, plan.keys), (plan.keys, plan.most_keys)]:
            fill(store, first, keys)
            result = loads.run(load_of("read", store), keys, 2 * plan.round_seconds)
            if result.faults or store.nodes[0].say("DBSIZE") != f":{keys}":
                raise SystemExit(f"FAILED: {store.name} does not have all {keys} keys: {result}")
            sizes.append((loads.rss_megabytes(store.nodes), result.rate))
            progress(f"{store.name}: {sizes[-1][0]:,.0f} MB, {result.rate:,.0f} reads per second")
        store.nodes[0].kill()
    (few, many, their_few, their_many), reads = zip(*sizes, strict=True)
    growth = [f"{many / few:.2f}", f"{their_many / their_few:.2f}"]
    return f"""\
| | Tidings | Valkey {VALKEY_VERSION} |
|---|--:|--:|
| RSS with {plan.keys:,} keys, MB | {few:,.0f} | {their_few:,.0f} |
| RSS with {plan.most_keys:,} keys, MB | {many:,.0f} | {their_many:,.0f} |
{row("the second to the first", *growth)}
| reads per second with {plan.most_keys:,} keys | {reads[1]:,.0f} | {reads[3]:,.0f} |

One node of each system holds all keys, as each of three nodes with three copies would. Valkey has \
no disk and no replica.
The keys are written in pipelines, and RSS is read after a further {2 * plan.round_seconds} s of \
random reads. RSS leaves out the kernel's
page cache, which holds the files of Tidings here. Where they do not fit, reads wait for the disk.

Under a light load, a member grows until its cache of recent records is full, which can take more \
than an hour.
A lower memory limit gives [smaller caches](../../design/protocol/state.md#memory).
"""


def balance(_plan: Plan, root: Path, _stack: ExitStack) -> str:
    rows = []
    for zones in (1, 2, 3):
        uneven, moved = [], []
        with ExitStack() as stack:
            store = Tidings(6, root, stack, zones, spare=6)
            while store.spare:
                change = store.join(zones)
                owned = [member["partitions_after"] for member in change["members"]]
                uneven += [abs(it / mean(owned) - 1) for it in owned]
                moved.append(change["moves"] / (zones * mean(owned)))
        rows.append(row(zones, f"{max(uneven) * 100:.1f} %", f"{max(moved):.3f}"))
    table = "\n".join(rows)
    return f"""\
| zones | the largest distance from an even load | the most that a join moves, in fair shares |
|--:|--:|--:|
{table}

A ring with three copies grows from 6 to 12 agents. Each change adds one agent to every zone, so \
the zones stay equal. The load of
a member is the number of its partitions, and a fair share is the mean load after the change. Both \
figures come from `ring plan`.
"""


PARTS = {
    "equals": ("One member and three", equals),
    "recovering": ("Failover with large values, and a restart", recovering),
    "rates": ("Writes and reads", rates),
    "width": ("The cost of each command", width),
    "pipelines": ("Pipelines, scripts and flushes", pipelines),
    "kill": ("After a node fails", kills),
    "memory": ("Memory", memory),
    "balance": ("Balance and joins", balance),
    "joins": ("The traffic of joins and removals", joins),
}
RECORDED = {"equals", "width", "pipelines", "kill", "memory"}


def page(old: str, measured: dict[str, str]) -> str:
    """Sections that were not measured again stay as they are."""
    sections = dict(re.findall(r"(?ms)^## (.*?)\n\n(.*?\n)(?=\n## |\Z)", old)) | measured
    return f"""\
# The store, beside Valkey, Kvrocks and etcd

Written by `make bench-store`, with Valkey {VALKEY_VERSION} and etcd {ETCD_VERSION}. Each section \
comes from one run. Servers and clients share
loopback, one disk and a machine with {os.cpu_count()} cores. Keys have 20 bytes, and values 100 \
that hardly compress. Caches have their default
sizes. Only Tidings encrypts the traffic between its nodes. Cells have the median and the range.

Unless a section names another, one program sends all requests and verifies every reply. \
A fault is an error, a miss, or a value \
that is damaged, belongs to another
key, or is older than a write that was acknowledged in the same round. Rates count only correct \
replies.

**Plan with the uncached rates of [One member and three](#one-member-and-three).** [The cost of \
each command](#the-cost-of-each-command)
comes from keys that all fit into the cache, and only serves to compare commands and systems.
""" + "".join(f"\n## {title}\n\n{text}" for title, text in sections.items())


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/store/run", description=__doc__)
    parser.add_argument("parts", nargs="*", help=f"of {', '.join(PARTS)}; all by default")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--page", type=Path, help="also write the sections into this file")
    choice.add_argument("--quick", action="store_true", help="only show that everything runs")
    options = parser.parse_args()
    names = " ".join(options.parts).replace(",", " ").split() or list(PARTS)
    if unknown := set(names) - PARTS.keys():
        parser.error(f"the parts are {', '.join(PARTS)}, not {', '.join(sorted(unknown))}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("FAILED: terminated"))
    for name in names:
        title, measure = PARTS[name]
        progress(title)
        with ExitStack() as stack, redirect_stdout(sys.stderr):
            # /tmp may be in memory, where a flush costs nothing.
            root = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))
            text = measure(QUICK if options.quick else FULL, root, stack)
        text += f"\nMeasured with {release()}.\n"
        print(f"## {title}\n\n{text}", flush=True)
        if options.page and name in RECORDED:
            old = options.page.read_text() if options.page.exists() else ""
            options.page.write_text(page(old, {title: text}))
    if FAULTY:
        sys.exit(f"FAILED: Tidings had faults in these runs: {'; '.join(FAULTY)}")


if __name__ == "__main__":
    main()
