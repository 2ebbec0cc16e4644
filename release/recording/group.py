"""A folder of `tidings setup` with a group, its voter, an enrolled host and a revoked one.

crates/agent/tests/agent/releases/group.rs expects what is written here.
"""

import shutil
from contextlib import closing
from pathlib import Path

from tests.harness import LONG_PATIENCE, call, wait_long

from .site import EAST, Site

GROUP = """
[[groups]]
name = "web"
services = ["web"]
secrets = "issuer"
"""
HOSTS = {"web-1": "127.77.1.11", "web-2": "127.77.1.12"}


def record(binary: str, folder: Path) -> None:
    with closing(Site(binary, folder)) as site:
        site.found("east", {"a": EAST["a"]}, "")
        site.a.run("kv put plain value")
        site.a.run("kv put locks/key value")

        with open(folder / "east/setup.toml", "a") as inventory:
            inventory.write(GROUP)
        site.setup("apply east")
        site.setup("finish east")
        site.a.stop()
        site.start("east", "a", EAST["a"])
        site.a.wait_until_ready(LONG_PATIENCE)

        shutil.copytree(folder / "east/groups/web", folder / "image")
        for name, address in HOSTS.items():
            site.start("east", name, address, files="image")
            host = site.agents[name].wait_until_ready(LONG_PATIENCE)
            host.put("/v1/agent/service/register", {"Name": "web", "Port": 80})
        site.a.run("status --wait")

        call([binary, "authority", "revoke", "web-2"], cwd=folder / "east/authority")
        site.setup("apply east")
        site.a.run("reload")

        def knows_revocation() -> bool:
            return bool(site.agents["web-1"].ask("GET", "/v1/tidings/signatures")["revoked"])

        wait_long("the other host knows the revocation", knows_revocation)
        for agent in reversed(site.agents.values()):
            agent.stop()
