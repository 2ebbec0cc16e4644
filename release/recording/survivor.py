"""A backup whose records name their writes, and a host that has changed those keys afterwards.

crates/agent/tests/agent/releases/survivor.rs expects what is written here.
"""

from pathlib import Path

from .agent import running


def record(binary: str, folder: Path) -> None:
    with running(binary, folder / "a") as agent:
        for words in [
            "kv put changed saved",
            "kv put deleted saved",
            "kv update counter add 40",
            "backup backup",
            "kv put changed later",
            "kv delete deleted",
            "kv update counter add 2",
        ]:
            agent.run(words)
        agent.stop()
