"""A folder of `tidings setup` and its hosts, after the first step of a rotation of everything.

crates/agent/tests/agent/releases/rotation.rs expects what is written here.
"""

from contextlib import closing
from pathlib import Path

from tests.harness import require

from .site import EAST, Site


def record(binary: str, folder: Path) -> None:
    with closing(Site(binary, folder)) as site:
        site.found("east", EAST, "")
        site.a.run("kv put plain value")
        site.a.run("kv put locks/key value")

        site.setup("rotate east all")
        require((folder / "east/next/operator.token").exists(), "no rotation is under way")
        for agent in site.agents.values():
            agent.run("reload")

        site.a.run("status --wait")
        for agent in site.agents.values():
            agent.stop()
