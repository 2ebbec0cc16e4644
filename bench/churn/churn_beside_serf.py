"""Measures how soon real agents know who is alive after churn and cuts, beside Serf.

The trials mostly wait, so all of them run at once, each in namespaces of its own. That takes about
ten minutes, and needs root, unshare, ip, nft and serf.
TIDINGS_BIN and SERF_BIN name other binaries.

The agents have no data directory. The trial `bytes` counts IP headers, but not the traffic of the
idle cluster. It includes the gossiped copies of each verdict, and the votes on who counts for a
majority, which Serf does not have.
"""

import argparse
import asyncio
import itertools
import math
import os
import shutil
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "cluster"))
sys.path.append(str(Path(__file__).resolve().parents[2]))

import network
from agents import Agent, Tidings
from cluster import Cluster
from serf import Serf
from upheavals import LIMIT_SECONDS, TRIALS, Trial

CHECKOUT = Path(__file__).resolve().parents[2]
SYSTEMS = ["tidings", "serf"]
RUN_SECONDS_MAX = 720


class ForgetfulTidings(Tidings):
    def arguments(self) -> list[str]:
        return [*super().arguments(), "--config", "forgetful.toml"]


class ForgetfulSerf(Serf):
    def arguments(self) -> list[str]:
        return [*super().arguments(), "-config-file=forgetful.json"]


async def measure(binary: Path, trial: Trial) -> float:
    kinds: dict[str, list[type[Agent]]] = {
        "tidings": [Tidings, ForgetfulTidings],
        "serf": [Serf, ForgetfulSerf],
    }
    kind = kinds[binary.name][trial.forgets_soon]
    numbers = itertools.count()

    def new_agent(side: network.Side) -> Agent:
        return kind(binary, next(numbers), side)

    async with asyncio.timeout(RUN_SECONDS_MAX), asyncio.TaskGroup() as tasks:
        cluster = Cluster([new_agent(side) for side in trial.sides], tasks)
        try:
            await cluster.form()
            return await trial.run(cluster, new_agent)
        finally:
            await cluster.kill(list(cluster.running))


def result_file(binary: Path, trial: str) -> Path:
    return binary.with_name(f"{binary.name}-{trial}.figure")


def run_inside(binary: Path, trial: str) -> None:
    network.create()
    figure = asyncio.run(measure(binary, TRIALS[trial]))
    print(f"{binary.name}, {trial}: {figure:.1f} {TRIALS[trial].unit}", file=sys.stderr)
    result_file(binary, trial).write_text(str(figure))


def prepare(folder: Path) -> None:
    """The agents run as other users, who may not be able to read the checkout."""
    folder.chmod(0o755)
    usual = {"tidings": str(CHECKOUT / "target/release/tidings"), "serf": "serf"}
    for system in SYSTEMS:
        wanted = os.environ.get(f"{system.upper()}_BIN", usual[system])
        if not (binary := shutil.which(wanted)):
            raise SystemExit(f"{wanted}: no such program")
        shutil.copy(binary, folder / system)
    (folder / "forgetful.toml").write_text('[gossip]\nmember_retention = "10s"\n')
    (folder / "forgetful.json").write_text('{"reconnect_timeout": "10s"}')


def cell(figure: float, unit: str) -> str:
    if math.isnan(figure):
        return "did not notice the cut"
    if unit == "%":
        return f"{figure:.2g} %"
    if unit == "B":
        return f"{figure:,.0f} B"
    return f"{figure:.1f} s" if figure < LIMIT_SECONDS else f"over {LIMIT_SECONDS} s"


def row(folder: Path, trial: str) -> str:
    ours, serf = (float(result_file(folder / it, trial).read_text()) for it in SYSTEMS)
    ratio = "" if serf == 0 or math.isnan(ours / serf) else f"{ours / serf:.2f}"
    unit = TRIALS[trial].unit
    return f"| {TRIALS[trial].title} | {cell(ours, unit)} | {cell(serf, unit)} | {ratio} |"


def run_all(trials: list[str]) -> None:
    if os.geteuid():
        raise SystemExit("not root: the benchmark makes network namespaces")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        prepare(folder)
        commands = [
            [sys.executable, "-B", __file__, trial, "--inside", str(folder / system)]
            for trial in trials
            for system in SYSTEMS
        ]
        with ThreadPoolExecutor(len(commands)) as pool:
            if any(list(pool.map(network.call_isolated, commands))):
                raise SystemExit("a trial has failed")

        print("| trial | Tidings | Serf | ratio |\n|---|--:|--:|--:|")
        print("\n".join(row(folder, trial) for trial in trials))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trials", nargs="*", help=f"some of {', '.join(TRIALS)}; by default all")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)  # the binary of one run
    options = parser.parse_args()
    if unknown := [trial for trial in options.trials if trial not in TRIALS]:
        parser.error(f"no trial {unknown[0]!r}: expected some of {', '.join(TRIALS)}")

    if options.inside:
        run_inside(options.inside, options.trials[0])
    else:
        run_all(options.trials or list(TRIALS))


if __name__ == "__main__":
    main()
