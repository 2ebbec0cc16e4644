"""A member with five concurrent values of one key, which together exceed what one write may have.

crates/agent/tests/agent/releases/oversized.rs expects what is written here.
"""

import json
import shutil
from contextlib import ExitStack
from pathlib import Path

from tests.harness import Agent, wait_long

from .agent import running

WRITERS = "abcde"
SIBLING_BYTES = 400_000


def record(binary: str, folder: Path) -> None:
    with ExitStack() as stack:
        # The writes are concurrent, because the agents have not met yet.
        agents = [stack.enter_context(running(binary, folder / name)) for name in WRITERS]
        for agent in agents:
            edit = {"do": "assign", "with": agent.name * SIBLING_BYTES}
            agent.send("PATCH", "/v1/tidings/kv/kv/doc", edit)

        # Release 0.5 cannot receive four siblings at once, so only three and two make five.
        a, b, c, d, e = agents
        for newcomer, seed in [(b, a), (c, a), (e, d)]:
            newcomer.run(f"join {seed.gossip}")
        wait_long("each group agrees", lambda: list(map(siblings, agents)) == [3, 3, 3, 2, 2])

        # For the same reason this join may fail, after one side has merged all five.
        joined = d.attempt(f"join {a.gossip}")
        wait_long(f"an agent has all five, after {joined}", lambda: 5 in map(siblings, agents))
        holder = max(agents, key=siblings)
        holder.put("/v1/kv/barrier", "stored")  # acknowledged once the siblings are on the disk

    (folder / "holder").write_text(holder.name)
    for name in WRITERS.replace(holder.name, ""):
        shutil.rmtree(folder / name)


def siblings(agent: Agent) -> int:
    return len(json.loads(agent.send("GET", "/v1/kv/doc?raw")))
