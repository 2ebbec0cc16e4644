"""A host from `tidings setup`, with signed named ports, templated policies and failover targets.

Its folder was applied with two sets of secrets, and `first.toml` is `setup.toml` after the first.
crates/agent/tests/agent/releases/catalog.rs expects what is written here.
"""

import shutil
from contextlib import closing
from pathlib import Path

from .mirror import PORTS
from .site import EAST, Site

TOKEN_SECRET = "00000000-0000-4000-8000-000000000003"
ROLE_SECRET = "00000000-0000-4000-8000-000000000004"


def record(binary: str, folder: Path) -> None:
    with closing(Site(binary, folder)) as site:
        site.found("east", {"a": EAST["a"]}, "")
        write_catalog(site)
        write_templates(site)

        shutil.copy(folder / "east/setup.toml", folder / "first.toml")
        with open(folder / "east/setup.toml", "a") as inventory:
            inventory.write('\n[redis_users]\nshop = "~shop:* +@all -@admin"\n')
        site.setup("apply east")
        site.a.run("reload")
        site.a.stop()


def write_catalog(site: Site) -> None:
    site.a.put("/v1/agent/service/register", {"Name": "api", "Ports": PORTS})
    external = {"Service": "billing", "Ports": PORTS}
    node = {"Node": "mainframe", "Address": "192.0.2.1", "Service": external}
    site.a.put("/v1/catalog/register", node)

    service = {"Service": "api", "Failover": {"Targets": [{"Datacenter": "west"}]}}
    site.a.send("POST", "/v1/query", {"Name": "front", "Service": service})


def write_templates(site: Site) -> None:
    def template(service: str) -> dict[str, object]:
        policy = {"TemplateName": "builtin/service", "TemplateVariables": {"Name": service}}
        return {"TemplatedPolicies": [policy]}

    site.a.put("/v1/acl/token", {"SecretID": TOKEN_SECRET, **template("api")})
    site.a.put("/v1/acl/role", {"Name": "cashier", **template("billing")})
    site.a.put("/v1/acl/token", {"SecretID": ROLE_SECRET, "Roles": [{"Name": "cashier"}]})
