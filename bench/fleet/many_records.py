"""The parts `external` and `tokens`: what one more record costs among few and among many."""

import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import fleets
from figures import Figures
from metering import cost_of_one
from secure_hosts import ADMINISTRATORS, Member

from tests.harness import usage, wait_long

FEW = 100
CHANGES = 30
PAUSE = 0.2
CLIENTS = 32

# Adds a record at a member, and returns a test of whether another one has it.
Has = Callable[[Member], bool]
Add = Callable[[Member, int], Has]


def external(quick: bool) -> str:
    what = "registers external services, each on a node of its own"
    return section("external", what, add_service, quick)


def tokens(quick: bool) -> str:
    return section("tokens", "creates tokens", add_token, quick)


def add_service(author: Member, number: int) -> Has:
    name = f"database-{number}"
    service = {"Service": name, "Port": 5432}
    node = {"Node": name, "Address": f"{name}.example.com", "Service": service}
    author.ask("PUT", "/v1/catalog/register", node)
    return lambda member: bool(member.ask("GET", f"/v1/catalog/service/{name}"))


def add_token(author: Member, number: int) -> Has:
    token = author.ask("PUT", "/v1/acl/token", {"Description": f"client {number}"})
    return lambda member: member.accepts(token["SecretID"])


def section(name: str, what: str, add: Add, quick: bool) -> str:
    many = 1_000 if quick else 10_000
    figures = Figures(f"among {many:,}", f"among {FEW}")

    with fleets.tidings(name, ADMINISTRATORS + 1) as members:
        for present, wanted in [(0, FEW), (FEW + CHANGES, many)]:
            fill(members, add, range(present, wanted))
            print(f"measuring among {wanted:,}", file=sys.stderr)
            for row, cost in measure(members, add, wanted).items():
                figures.add(row, f"among {wanted:,}", cost)

    return f"""{figures}

One of {ADMINISTRATORS} administrators {what}. The other two sign them too, and a fourth agent is
the bystander. The table has the mean of {CHANGES} further ones, {PAUSE} s apart, less what the
agents use while idle. The kernel counts the bytes for the disk, in whole pages.
"""


def fill(members: list[Member], add: Add, numbers: range) -> None:
    with ThreadPoolExecutor(CLIENTS) as pool:
        added = list(pool.map(partial(add, members[0]), numbers))
    wait_for(members, added[-CLIENTS:])


def measure(members: list[Member], add: Add, first: int) -> dict[str, float]:
    roles = {
        "the bystander": members[-1].process.pid,
        "the author": members[0].process.pid,
        "another administrator": members[1].process.pid,
    }
    added = []

    def read() -> dict[str, float]:
        used = {}
        for role, pid in roles.items():
            used[f"{role}: CPU time, ms"] = usage.cpu_seconds(pid) * 1000
            used[f"{role}: written to disk, kB"] = usage.written_bytes(pid) / 1000
        return used

    def change(number: int) -> None:
        added.append(add(members[0], first + number))

    costs = cost_of_one(read, change, CHANGES, PAUSE)
    wait_for(members, added)
    return costs


def wait_for(members: list[Member], added: list[Has]) -> None:
    for member in members:
        for has in added:
            wait_long(f"{member.name} has the new records", partial(has, member))
