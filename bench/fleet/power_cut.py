"""The part `power`: all agents of a running fleet are killed, and start again at once."""

import json
import os
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import mean

import cold_start
import fleets
import secure_hosts
from figures import Figures
from provenance import release
from secure_hosts import ADMINISTRATORS, Member

from tests.harness import TIDINGS, require, usage, wait

LIMIT_SECONDS = 300
POLL_SECONDS = 0.1
AFTERMATH_SECONDS = 5  # for delayed writes, and for requests that outlast the start


def section(quick: bool) -> str:
    size = int(os.environ.get("AGENTS", "10" if quick else "80"))
    cuts = 1 if quick else 3
    require(size >= ADMINISTRATORS, f"AGENTS {size}: expected at least {ADMINISTRATORS}")

    builds = {"Tidings": TIDINGS}
    if other := os.environ.get("OTHER_BIN"):
        builds[os.environ.get("OTHER_NAME") or release(Path(other))] = Path(other)

    figures = Figures(*builds)
    for number, (column, binary) in enumerate(builds.items()):
        with fleets.hosts(f"power{number}", size) as members:
            print(f"cutting the power of {size} agents of {column}", file=sys.stderr)
            start_fleet(members, Path(f"power{number}").resolve(), binary)
            for _ in range(cuts):
                for row, value in cut_power(members).items():
                    figures.add(row, column, value)

    return f"""{figures}

{size} agents with data directories have {cold_start.PER_HOST} instances each in a file. The first
{ADMINISTRATORS} are the seeds. All are killed with SIGKILL, and then start at the same moment on
one shared core. A client on the other core asks one agent after the other for `/readyz`, and then
for all instances. The counters and the CPU time are read {AFTERMATH_SECONDS} s after the last agent
has shown them all. A request is one over TCP to another agent, and a list is as many member records
as there are members. The number of power cuts is {cuts} for each column.
"""


def start_fleet(members: list[Member], folder: Path, binary: Path) -> None:
    for member, services in cold_start.definitions(members).items():
        file = Path(f"{member.name}-services.json").resolve()
        file.write_text(json.dumps({"services": services}))
        member.settings = {"services": str(file)}

    secure_hosts.start_cluster(members, folder, binary)
    wait_until_settled(members)


def cut_power(members: list[Member]) -> dict[str, float]:
    cores = sorted(os.sched_getaffinity(0))
    require(len(cores) > 1, "the power cut needs a second core for its client")

    # All signals come first, or the later agents would see the earlier ones fail.
    for member in members:
        member.process.kill()
    for member in members:
        member.process.wait()

    began = time.monotonic()
    for member in members:
        member.wrapper = ["taskset", "--cpu-list", str(cores[0])]
        member.launch(member.command)
    wait_for_each(members, "is ready", is_ready)
    took = time.monotonic() - began

    wait_until_settled(members)
    return {"until the last agent is ready, s": took, **costs(members)}


def costs(members: list[Member]) -> dict[str, float]:
    """What the agents have used since their start."""
    cpu_seconds = [usage.cpu_seconds(member.process.pid) for member in members]
    pages = [metrics(member) for member in members]

    def each(counter: str) -> list[float]:
        return [page[f"tidings_{counter}_total"] for page in pages]

    return {
        "CPU time of an agent, ms": mean(cpu_seconds) * 1000,
        "requests of an agent": mean(each("requests_sent")),
        "of those failed": mean(each("requests_failed")),
        "requests that the busiest agent receives": max(each("requests_received")),
        "lists that an agent receives": mean(each("sync_records_received")) / len(members),
        "lists that the busiest agent sends": max(each("sync_records_sent")) / len(members),
    }


def metrics(member: Member) -> dict[str, float]:
    status, text = member.send("GET", "/metrics", None, member.operator_token)
    require(status == 200, f"{member.name}: /metrics: {status} {text}")

    samples = [line.rpartition(" ") for line in text.splitlines() if line.startswith("tidings_")]
    return {name: float(value) for name, _, value in samples}


def wait_until_settled(members: list[Member]) -> None:
    def shows_all(member: Member) -> bool:
        shown = cold_start.instances_shown(member, member.operator_token)
        return shown == len(members) * cold_start.PER_HOST

    wait_for_each(members, "shows all instances", shows_all)
    time.sleep(AFTERMATH_SECONDS)


def wait_for_each(members: list[Member], what: str, holds: Callable[[Member], bool]) -> None:
    for member in members:
        wait(f"{member.name} {what}", partial(holds, member), POLL_SECONDS, LIMIT_SECONDS)


def is_ready(member: Member) -> bool:
    require(member.process.poll() is None, f"{member.name} has ended: see {member.log}")
    try:
        return member.send("GET", "/readyz", None, member.operator_token)[0] == 200
    except (ConnectionError, TimeoutError):  # it is still starting
        return False
