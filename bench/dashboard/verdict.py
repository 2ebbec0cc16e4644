"""Times `tidings status` among many real agents, and how soon it names another member's problem.

Run it in the checkout: `PYTHONPATH=$PWD TIDINGS_BIN=PROGRAM python3 bench/dashboard/verdict.py`.
"""

import sys
import time

from crowd import PATIENCE, Member, report, wait

from tests.harness import isolation, require

MEMBERS = 1000
BATCH = 25


def problems(agent: Member) -> list[str]:
    return [it["name"] for it in agent.ask("GET", "/v1/tidings/verdict")["cluster"]["problems"]]


def expect(agent: Member, names: list[str]) -> None:
    delay = wait(lambda: f"{problems(agent)} becomes {names}", lambda: problems(agent) == names)

    times = []
    for _ in range(10):
        began = time.monotonic()
        agent.run("status")
        times.append(time.monotonic() - began)
        time.sleep(1.1)  # the agent reuses the reports of a second

    require(problems(agent) == names, f"there are further problems: {problems(agent)}")
    report(f"{names} after {delay:.1f} s; the slowest of ten calls took {max(times):.2f} s")


def main() -> None:
    asked = Member(0, None).wait_until_ready()
    members = [asked]
    while len(members) < MEMBERS:
        new = [Member(number, asked) for number in range(len(members), MEMBERS)[:BATCH]]
        members += [member.wait_until_ready(PATIENCE) for member in new]
        report(f"{len(members)} members")

    wait("the voters begin", lambda: asked.succeeds("consensus init n0001 n0002 n0003"))
    expect(asked, [])

    faulty = members[-1]
    for settings, names in [("[", ["reload_refused"]), (faulty.file.read_text(), [])]:
        faulty.file.write_text(settings)
        faulty.attempt("reload")
        expect(asked, names)

    members[3].kill()
    expect(asked, ["members_failed"])


sys.exit(isolation.isolated("bench/verdict", main, on_disk=True))
