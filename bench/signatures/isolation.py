"""Runs one cluster in its own network and process namespaces, and returns what was measured."""

import asyncio
import os
import pickle
import resource
import shutil
import sys
import tempfile
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

import network

LOGS = Path(__file__).resolve().parents[2] / "target/signatures"
LIMIT_SECONDS = 300
Result = TypeVar("Result")


class Failed(Exception):
    """A run has ended without a result."""


@dataclass
class Place:
    """The files of one run."""

    binary: Path  # a copy, because the agents run as users who may not read the checkout
    logs: Path


def isolated(
    name: str,
    measure: Callable[..., Coroutine[None, None, Result]],
    *arguments: object,
    program: str = "TIDINGS_BIN",
) -> Result:
    """Calls `measure` with a new `Place` and the arguments. The logs stay after the run."""
    print(f"# {name}", file=sys.stderr)
    logs = LOGS / name
    if logs.exists():
        shutil.rmtree(logs)
    logs.mkdir(parents=True)
    with tempfile.TemporaryDirectory(prefix="tidings-bench-", dir="/var/tmp") as folder:
        os.chmod(folder, 0o755)
        binary = Path(shutil.copy(str(shutil.which(os.environ[program])), f"{folder}/program"))
        binary.chmod(0o755)
        exchange = Path(folder, "exchange")
        exchange.write_bytes(pickle.dumps((measure, (Place(binary, logs), *arguments))))
        if network.call_isolated([sys.executable, "-B", __file__, str(exchange)]):
            raise Failed(f"{name} has failed; the logs of its agents are in {logs}")
        result: Result = pickle.loads(exchange.read_bytes())
        return result


def run_inside(exchange: Path) -> None:
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    network.create()
    measure, arguments = pickle.loads(exchange.read_bytes())
    result: Any = asyncio.run(asyncio.wait_for(measure(*arguments), LIMIT_SECONDS))
    exchange.write_bytes(pickle.dumps(result))


if __name__ == "__main__":
    run_inside(Path(sys.argv[1]))
