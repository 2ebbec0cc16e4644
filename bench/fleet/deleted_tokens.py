"""The part `deleted`: the memory that a token keeps after it has been deleted."""

from concurrent.futures import ThreadPoolExecutor

import fleets
from figures import Figures
from secure_hosts import ADMINISTRATORS, Member

from tests.harness import usage, wait_long

CLIENTS = 32


def section(quick: bool) -> str:
    count = 500 if quick else 5_000
    figures = Figures("Tidings")

    with fleets.tidings("deleted", ADMINISTRATORS + 1) as members:
        roles = {"the bystander": members[-1], "the author": members[0]}
        create_and_delete(members, count)
        before = {role: used(member) for role, member in roles.items()}

        create_and_delete(members, count)
        for role, member in roles.items():
            growth = (used(member) - before[role]) / count / 1000
            figures.add(f"{role}: kB for each deleted token", "Tidings", growth)

    return f"""{figures}

One of {ADMINISTRATORS} administrators creates tokens, and deletes each at once. The other two sign
these records too, and a fourth agent is the bystander. The table has the growth of the anonymous
resident memory from {count:,} to {2 * count:,} deleted tokens.
"""


def create_and_delete(members: list[Member], count: int) -> None:
    author, bystander = members[0], members[-1]

    def churn(number: int) -> None:
        token = author.ask("PUT", "/v1/acl/token", {"Description": f"client {number}"})
        author.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}")

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(churn, range(count)))

    # It arrives in a version that has all the deletes.
    last = author.ask("PUT", "/v1/acl/token", {"Description": "the last"})
    wait_long("the bystander has all", lambda: bystander.accepts(last["SecretID"]))


def used(member: Member) -> int:
    return usage.memory_bytes(member.process.pid, "Anonymous")
