"""A folder of `tidings setup` and its hosts, after a new Redis user and two complete rotations.

The folder `stale` is a copy from before all three. crates/agent/tests/agent/releases/history.rs
expects what is written here.
"""

import shutil
from contextlib import closing
from pathlib import Path

from tests.harness import require

from .site import EAST, Site

STEPS = {"keyring dns-token": 2, "all": 3}


def record(binary: str, folder: Path) -> None:
    with closing(Site(binary, folder)) as site:
        site.found("east", EAST, "")
        site.write_acls()
        site.a.run("kv put plain value")
        site.a.run("kv put locks/key value")
        shutil.copytree(folder / "east", folder / "stale")

        with open(folder / "east/setup.toml", "a") as inventory:
            inventory.write('\n[redis_users]\nshop = "~shop:* +@all -@admin"\n')
        site.setup("apply east")
        deploy(site)

        for secrets, steps in STEPS.items():
            rotate(site, secrets, steps)

        for agent in site.agents.values():
            agent.stop()


def rotate(site: Site, secrets: str, steps: int) -> None:
    site.setup(f"rotate east {secrets}")
    for _ in range(steps):
        deploy(site)
        site.setup("rotate east")

    require(not (site.folder / "east/next/dns.token").exists(), "the rotation has not ended")
    deploy(site)


def deploy(site: Site) -> None:
    """The agents read their files from the folder itself."""
    for agent in site.agents.values():
        agent.token = (site.folder / "east/operator.token").read_text().strip()
        agent.run("reload")

    site.a.run("status --wait")
