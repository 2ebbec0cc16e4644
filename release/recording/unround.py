"""An agent with values that are not round, such as a TTL that a program computes from a deadline.

crates/agent/tests/agent/releases/unround.rs expects what is written here.
"""

import time
from pathlib import Path

from .agent import running

# Each is almost a year, which is the limit.
TTLS = {"microseconds": "31535999.999876s", "nanosecond": "31535999.000000001s", "days": "364.9d"}


def record(binary: str, folder: Path) -> None:
    with running(binary, folder / "a") as agent:
        for key, ttl in TTLS.items():
            agent.send("PUT", f"/v1/kv/{key}?durable", "replaced")
            agent.send("PUT", f"/v1/kv/{key}?ttl={ttl}&durable", "value")

        agent.run("flag set --type number rate .5")
        agent.run("flag set --type integer limit +5")
        agent.stop()

    (folder / "written").write_text(str(int(time.time())))
