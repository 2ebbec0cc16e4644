"""Compares single commands with Kvrocks, which also keeps its keys on disk, and with Valkey."""

import os
from contextlib import ExitStack
from pathlib import Path

import loads
from loads import CLIENTS, Load
from rounds import Plan, fill, in_turns, load_of, rate_table, ratio
from stores import KVROCKS_VERSION, Kvrocks, Store, Tidings, Valkey

READS = [("`GET`", "1"), ("`GET` in pipelines of 16", "16")]
WRITES = [("`SET`", "write"), ("`SET NX`", "create"), ("`INCR`", "count")]


def commands(plan: Plan, root: Path, stack: ExitStack) -> str:
    plan = plan._replace(keys=min(plan.keys, 100_000), round_seconds=min(plan.round_seconds, 2))
    tidings, kvrocks, valkey = Tidings(3, root, stack), Kvrocks(root, stack), Valkey(1, root, stack)

    writers: list[Store] = [tidings, kvrocks]
    about_other = ""
    if program := os.environ.get("OTHER_BIN"):
        name = "Tidings, the other build"
        writers.append(Tidings(3, root, stack, name=name, program=Path(program)))
        about_other = f" The other build is {os.environ.get('OTHER_NAME', 'that of `OTHER_BIN`')}."

    readers = [*writers, valkey]
    for store in readers:
        loads.fill_for_benchmark(store.nodes[0].redis, plan.keys)
        fill(store, 0, plan.keys)
    reading = {
        f"{kind}: {store.name}": Load("benchmark", [store.nodes[0].redis], store.nodes, depth)
        for kind, depth in READS
        for store in readers
    }
    reads = in_turns(plan, reading)

    kvrocks.flush_each_write()
    writing = {
        f"{kind}: {store.name}": load_of(mode, store) for kind, mode in WRITES for store in writers
    }
    writes = in_turns(plan, writing)

    results, ratios = reads | writes, []
    for name, theirs in results.items():
        kind, peer = name.split(": ")
        if peer != tidings.name:
            ratios.append(ratio(f"{kind}, to {peer}", results[f"{kind}: Tidings"], theirs))
    table = "\n".join(ratios)
    return f"""\
| the rate of Tidings | ratio |
|---|--:|
{table}

{rate_table("reads", reads)}

{rate_table("writes", writes)}

Tidings has three nodes and its default quorums, so each read asks two owners, and each write \
waits for two disks.{about_other}
Kvrocks {KVROCKS_VERSION} and Valkey have one node each. Kvrocks flushes each write to its disk \
(`rocksdb.write_options.sync yes`).
The systems take turns, in {plan.rounds} rounds of {plan.round_seconds} s.

The reads are those of `valkey-benchmark -t get -c {CLIENTS} -r {plan.keys}`, with `-P 1` or \
`-P 16`, at one node. All keys exist. That program stops at
an error, but looks at no value, so misses are the server's own count. The writes come from \
{CLIENTS} verifying clients at all nodes, with one request at a time.
`SET` and `INCR` choose among {plan.keys:,} keys, and each `SET NX` has a new key.
"""
