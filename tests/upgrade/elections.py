"""Voters of the previous release and of this one elect each other, and copy the log both ways."""

import http.client
import json
from pathlib import Path
from typing import Any

from tests.harness import TIDINGS, Agent, Cluster, request, require, wait, wait_long

# After 64 MiB of entries, a voter takes a snapshot, and drops the older ones.
FILLER = "x" * 500_000
FILLERS = 140


def write(agent: Agent, key: str, value: str) -> None:
    def is_written() -> bool:
        try:
            return bool(request(agent.http, "PUT", f"/v1/kv/locks/{key}", value)[0] == 200)
        except (OSError, http.client.HTTPException):
            return False

    wait_long(f"{agent.name} writes {key}", is_written)


def status_at(agent: Agent) -> dict[str, Any]:
    code, text = agent.get("/v1/tidings/consensus")
    return dict(json.loads(text)) if code == 200 else {"leader": None, "voters": []}


def expect_equal_copies(agent: Agent) -> None:
    """Each voter reports how far it has applied the log."""

    def are_equal() -> bool:
        voters = status_at(agent)["voters"]
        positions = {voter["applied"] for voter in voters}
        return len(positions) == 1 and not any(voter["trouble"] for voter in voters)

    wait_long(lambda: f"all voters have the same log: {status_at(agent)}", are_equal)


def snapshot_of(agent: Agent) -> int:
    """When it has last written a snapshot, or 0."""
    file = agent.data / "consensus.snapshot"
    return file.stat().st_mtime_ns if file.exists() else 0


def elect(winner: Agent, voter: Agent, third: Agent, fillers: int) -> None:
    """`voter` misses some writes, and then `third` dies. Only `winner` can lead after that, and
    only with the vote of `voter`, which also has to acknowledge each further write."""
    mark = f"{winner.name}-{fillers}"
    voter.kill()
    write(winner, "missed", mark)
    earlier = snapshot_of(winner)
    for _ in range(fillers):
        write(winner, "filler", FILLER)
    if fillers:
        wait("the missed entries are in a snapshot", lambda: snapshot_of(winner) > earlier)

    # A restart ends the term of `winner`, if it was the leader already.
    third.kill()
    winner.kill()
    winner.launch()
    voter.launch()
    write(voter, "later", mark)
    require(status_at(voter)["leader"] == winner.name, f"{winner.name} has not won the election")

    third.launch()
    expect_equal_copies(winner)
    for agent in [voter, third]:
        copy = agent.get("/v1/kv/locks/missed?stale&raw")
        require(copy == (200, mark), f"{agent.name} has {copy} instead of {mark}")


def hand_over(leader: Agent, other: Agent) -> None:
    """A leader that stops invites another voter, whom the rest must elect in spite of its lease."""
    leader.stop()
    is_replaced = "another voter has taken over" in leader.process.log.read_text()
    require(is_replaced, f"nobody has taken over from {leader.name}")

    write(other, "after", leader.name)
    leader.launch()
    expect_equal_copies(other)


def check_elections(previous: Path | str) -> None:
    with Cluster() as members:
        flags = ["--voter", "--strong", "locks/"]
        older = members.add("older", *flags, binary=previous)
        newer = members.add("newer", *flags, binary=TIDINGS)
        third = members.add("third", *flags, binary=previous)
        older.join = newer
        older.run("status --wait")
        older.run("consensus init older newer third")

        for winner, voter in [(newer, older), (older, newer)]:
            third.binary = voter.binary
            elect(winner, voter, third, FILLERS)
            elect(winner, voter, third, fillers=0)
            hand_over(winner, voter)
    print("ok elections: each release leads the other, with entries and snapshots", flush=True)
