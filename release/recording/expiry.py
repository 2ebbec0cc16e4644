"""A store that stops while its expiry index has keys that will soon be due.

crates/agent/tests/agent/releases/expiry.rs expects what is written here.
"""

import time
from pathlib import Path

from tests.harness import require

from .agent import running
from .cluster import CENTURY, STORE

KEYS = 20
SHORT_SECONDS = 30


def record(binary: str, folder: Path) -> None:
    with running(binary, folder / "a", "--voter", "--store") as agent:
        agent.run("consensus init a")
        agent.run("ring commit")

        first_deadline = time.monotonic() + SHORT_SECONDS
        for number in range(KEYS):
            agent.send("PUT", f"{STORE}/short/{number}?ttl={SHORT_SECONDS}s", "value")
            agent.send("PUT", f"{STORE}/extended/{number}?ttl={SHORT_SECONDS}s", "value")
            agent.send("PATCH", f"{STORE}/extended/{number}", {"do": "expire", "with": CENTURY})

        agent.stop()
        require(time.monotonic() < first_deadline, "a key has expired before the stop")

    time.sleep(SHORT_SECONDS)  # so that no test can open the files before the keys are due
