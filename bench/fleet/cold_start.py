"""The part `start`: a whole fleet starts for the first time, at once and on one core."""

import itertools
import json
import os
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path

import fleets
import router
import secure_hosts
from figures import Figures
from instances import Instance
from secure_hosts import ADMINISTRATORS, Member

from tests.harness import require, usage

PER_HOST = 10
LIMIT_SECONDS = 180
POLL_SECONDS = 0.5
INCOMPLETE = "agents that were not seen to show all"

Definitions = Mapping[Member, list[dict[str, object]]]
# Writes the files of all members. Returns their commands, and a token that may read everything.
Prepare = Callable[[list[Member], Definitions], tuple[list[list[str]], str]]


def section(quick: bool) -> str:
    sizes = [20] if quick else [75, 150]
    systems: dict[str, Prepare] = {"Tidings": prepare_tidings, "Consul": prepare_consul}
    figures = Figures(*systems)
    for size, (system, prepare) in itertools.product(sizes, systems.items()):
        with fleets.hosts(f"start-{system[0].lower()}{size}", size) as members:
            print(f"starting {size} agents of {system}", file=sys.stderr)
            for row, value in measure(members, prepare).items():
                figures.add(f"{size} agents: {row}", system, value)

    return f"""{figures}

The agents start at the same moment, and share one core. Each has {PER_HOST} instances in a file.
The first {ADMINISTRATORS} are the seeds, and Consul's servers. All data directories are empty,
except that the seeds of Tidings have run `setup finish` and were then killed. A client asks one
agent after the other for `/v1/catalog/services`, until each lists all instances. It may use the
other core, and gives up after {LIMIT_SECONDS} s. The private memory is the anonymous part of the
RSS; the rest is the program, which the agents of a host share.
"""


def prepare_tidings(
    members: list[Member], services: Definitions, gossip: Mapping[str, str] | None = None
) -> tuple[list[list[str]], str]:
    folder = Path(f"cluster-of-{members[0].name}").resolve()
    voters = members[:ADMINISTRATORS]
    secure_hosts.start_cluster(voters, folder)  # only `setup finish` makes the tokens valid
    secure_hosts.setup(members[0], folder, "add", *secure_hosts.named(members[ADMINISTRATORS:]))
    for voter in voters:
        voter.process.kill()
        voter.process.wait()

    for member in members:
        file = folder / "hosts" / member.name / "services.json"
        file.write_text(json.dumps({"services": services[member]}))
        member.settings = {"services": str(file), **({"gossip": gossip} if gossip else {})}

    commands = [secure_hosts.agent_command(member, folder) for member in members]
    return commands, (folder / "operator.token").read_text().strip()


def prepare_consul(members: list[Member], services: Definitions) -> tuple[list[list[str]], str]:
    def settings(member: Member, token: str) -> dict[str, object]:
        return {"services": [{**service, "token": token} for service in services[member]]}

    return fleets.prepare_consul(f"start-consul-{len(members)}", members, settings)


def definitions(members: list[Member]) -> Definitions:
    """Each instance has its id as a tag, so that the short list of services shows all of them."""

    def define(instance: Instance) -> dict[str, object]:
        check = {"ttl": "10h", "status": "passing"}
        return {"name": instance.service, "id": instance.id, "tags": [instance.id], "check": check}

    numbers = range(len(members) * PER_HOST)
    return {
        member: [define(Instance(member, number)) for number in numbers[first :: len(members)]]
        for first, member in enumerate(members)
    }


def measure(members: list[Member], prepare: Prepare) -> dict[str, float]:
    commands, token = prepare(members, definitions(members))
    cores = sorted(os.sched_getaffinity(0))
    require(len(cores) > 1, "the cold start needs a second core for its client")

    sent_before = router.counters()["sent"]
    began = time.monotonic()
    for member, command in zip(members, commands, strict=True):
        member.wrapper = ["taskset", "--cpu-list", str(cores[0])]
        member.launch(command)

    incomplete = list(members)
    while incomplete and time.monotonic() - began < LIMIT_SECONDS:
        if instances_shown(incomplete[0], token) == len(members) * PER_HOST:
            incomplete.pop(0)
        else:
            fleets.relaunch_crashed_consul(members)
            time.sleep(POLL_SECONDS)

    took = time.monotonic() - began
    packets = router.counters()["sent"]["packets"] - sent_before["packets"]

    def mean_mib(field: str) -> float:
        used = sum(usage.memory_bytes(member.process.pid, field) for member in members)
        return used / len(members) / 2**20

    return {
        "until all agents show all instances, or the limit, s": took,
        INCOMPLETE: len(incomplete),
        "packets of all agents, a second": packets / took,
        "memory (RSS) of an agent, MiB": mean_mib("Rss"),
        "of that private, MiB": mean_mib("Anonymous"),
    }


def instances_shown(member: Member, token: str) -> int:
    try:
        status, text = member.send("GET", "/v1/catalog/services", None, token)
    except (ConnectionError, TimeoutError):  # it is still starting
        return 0
    return sum(map(len, json.loads(text).values())) if status == 200 else 0
