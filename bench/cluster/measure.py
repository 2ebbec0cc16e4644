"""Runs one experiment with one system, and appends each run to a file as a line of JSON.

bench/run calls this. A run has its own network and process namespaces, so it leaves nothing behind.
"""

import argparse
import asyncio
import json
import os
import random
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import traceback
from pathlib import Path
from typing import Any

import network
from agents import Agent, Tidings
from cluster import Cluster
from experiments import EXPERIMENTS
from provenance import release
from serf import Serf

SYSTEMS: dict[str, type[Agent]] = {"serf": Serf, "tidings": Tidings}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--system", choices=SYSTEMS, required=True)
    add("--experiment", choices=EXPERIMENTS, required=True)
    add("--nodes", type=int, required=True)
    add("--out", required=True)
    add("--runs", type=int, default=1, help="fresh clusters")
    add("--delay", type=float, default=0, help="seconds to wait before the first run")
    add("--trials", type=int, default=1, help="repetitions in one cluster")
    add("--seed", type=int, default=random.randrange(1 << 30))
    add("--wall-limit", type=float, default=420, help="seconds after which a run has failed")
    add("--join-limit", type=float, default=200, help="e1: seconds to wait")
    add("--secs", type=float, help="e2, e5, e6: the length of a window or a fault")
    add("--settle", type=float, default=20, help="e2: seconds before the first window")
    add("--windows", type=int, default=1, help="e2: how many")
    add("--burst", type=int, default=0, help="e3: events in the burst")
    add("--mass-trials", type=int, default=0, help="e4: how often a tenth is killed")
    add("--anomalous", type=int, default=5, help="e5stop: agents that freeze")
    add("--block", type=float, default=10, help="e5stop: seconds of a freeze")
    add("--gap", type=float, default=1, help="e5stop: seconds between two")
    add("--loss", type=float, default=10, help="e5loss: percent of the packets")
    add("--binary", help=argparse.SUPPRESS)  # given to the process inside the namespaces
    options = parser.parse_args()
    options.secs = options.secs or (120 if options.experiment.startswith("e5") else 60)
    return options


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    sides = [network.SIDES[2 * n // options.nodes] for n in range(options.nodes)]
    agents = [SYSTEMS[options.system](Path(options.binary), *it) for it in enumerate(sides)]
    metrics: dict[str, list[float]] = {}
    async with asyncio.timeout(options.wall_limit), asyncio.TaskGroup() as tasks:
        cluster = Cluster(agents, tasks)
        try:
            async for name, value in EXPERIMENTS[options.experiment](cluster, options):
                metrics.setdefault(name, []).append(round(value, 6))
        finally:
            await cluster.kill(list(cluster.running))
    for name, values in metrics.items():
        median = statistics.median(values)
        print(f"   {options.system} {name}: median {median:.4g} of {len(values)}")
    return {"metrics": metrics, "notes": cluster.notes, "error": None}


def run_inside(options: argparse.Namespace) -> bool:
    random.seed(options.seed)
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    record = {name: getattr(options, name) for name in ["system", "nodes", "experiment"]}
    record |= {"params": vars(options), "load": os.getloadavg()}
    if options.system == "tidings":
        record["release"] = release(Path(options.binary))
    try:
        network.create()
        record |= asyncio.run(measure(options))
    except (ExceptionGroup, OSError, RuntimeError, subprocess.CalledProcessError) as error:
        traceback.print_exc()
        record |= {"metrics": {}, "error": repr(error)}
    with open(options.out, "a") as out:
        print(json.dumps(record), file=out)
    return not record["error"]


def run_isolated(options: argparse.Namespace) -> bool:
    name = os.environ.get(f"{options.system.upper()}_BIN", options.system)
    if not (binary := shutil.which(name)):
        raise SystemExit(f"{name}: no such program")
    # The agents run as other users, who may not be able to read the checkout.
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)
        command = [sys.executable, "-B", *sys.argv, "--binary", shutil.copy(binary, folder)]
        return network.call_isolated(command) == 0


def main() -> int:
    options = parse()
    if not options.binary:
        time.sleep(options.delay)
    runs = [run_inside] if options.binary else [run_isolated] * options.runs
    failed = sum(not run(options) for run in runs)
    return min(failed, 1)


if __name__ == "__main__":
    sys.exit(main())
