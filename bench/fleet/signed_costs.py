"""The parts `zones` and `memory`: what services cost with signatures, and without them."""

import random
from collections.abc import Callable, Mapping
from functools import partial

import fleets
import router
from figures import Figures
from instances import PER_HOST, PER_SERVICE, deploy, wait_until_known
from metering import cost_of_one, paced
from secure_hosts import ADMINISTRATORS, Member

from tests.harness import usage, wait_long

MODES: dict[str, dict[str, object]] = {
    "signed": {"acl_recheck": None},  # rechecks would need signatures
    "unsigned": {"acl_recheck": None, "signatures": "off"},
}
PAUSE = 0.25


def zones(quick: bool) -> str:
    size = 9 if quick else 30
    changes = 3 * size
    figures = compare("zones", size, partial(traffic, changes))
    return f"""{figures}

{size} agents in {router.ZONES} zones have {PER_HOST} instances each, and `peer_choice = "zoned"`.
The unsigned cluster differs only in `signatures = "off"`. The agents take turns to change one
check, {PAUSE} s apart. The table has the mean of {changes} changes, less what the idle cluster
sends before and after them. The voters share a zone.
"""


def memory(quick: bool) -> str:
    count = 500 if quick else 5_000
    figures = compare("memory", ADMINISTRATORS + 2, partial(memory_growth, count))
    return f"""{figures}

One agent registers {count:,} instances, {PER_SERVICE} for each service. Each has two tags, one key
of meta and a TTL check. Then it and another agent answer a health lookup for every service. The
table has the growth of their anonymous resident memory.
"""


def compare(
    name: str, size: int, measure: Callable[[list[Member]], Mapping[str, float]]
) -> Figures:
    figures = Figures(*MODES)
    for mode, settings in MODES.items():
        zoned = {**settings, "gossip": {"peer_choice": "zoned"}}
        with fleets.tidings(f"{name}-{mode[0]}", size, zoned) as members:
            for row, value in measure(members).items():
                figures.add(row, mode, value)
    return figures


def traffic(changes: int, members: list[Member]) -> dict[str, float]:
    size = len(members)
    instances = deploy(members)
    chance = random.Random(1)

    def change(number: int) -> None:
        chance.choice(instances[number % size :: size]).flip()

    def read() -> dict[str, float]:
        counters = router.counters()
        return {
            "bytes for each change and member": counters["sent"]["bytes"] / size,
            "packets for each change and member": counters["sent"]["packets"] / size,
            "bytes between zones for each change": counters["crossing"]["bytes"],
            "TCP connections for each change": counters["opening"]["packets"],
        }

    # Agents that meet for the first time agree on a key, which a running fleet has done.
    for number in paced(size, PAUSE):
        change(number)
    wait_until_known(members, instances)

    costs = cost_of_one(read, change, changes, PAUSE)
    wait_until_known(members, instances)
    return costs


def memory_growth(count: int, members: list[Member]) -> dict[str, float]:
    author, other = members[ADMINISTRATORS:]

    def used(member: Member) -> int:
        return usage.memory_bytes(member.process.pid, "Anonymous")

    def has_all(member: Member, service: str) -> bool:
        return len(member.ask("GET", f"/v1/health/service/{service}?passing")) == PER_SERVICE

    before = {member: used(member) for member in [author, other]}
    for instance in deploy([author], count)[::PER_SERVICE]:
        for member in before:
            wait_long(f"{member.name} has all", partial(has_all, member, instance.service))

    rows = {"kB for an instance on its own agent": author, "kB on any other agent": other}
    return {row: (used(member) - before[member]) / count / 1000 for row, member in rows.items()}
