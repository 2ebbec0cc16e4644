"""An agent with the files `tags.json` and `acl.json`, which holds an external service with a check.

crates/agent/tests/agent/releases/follower.rs expects what is written here.
"""

import shutil
from pathlib import Path

from tests.harness import toml, wait
from tests.harness.access import management_file

from .agent import running

MANAGEMENT = "00000000-0000-4000-8000-000000000005"
ANONYMOUS = "00000000-0000-0000-0000-000000000002"
EXTERNAL = {
    "Node": "db-host",
    "Address": "127.77.0.2",
    "NodeMeta": {"external-node": "true"},
    "Service": {"Service": "db", "Port": 5432},
    # Agents refuse to probe loopback, so no test that opens this connects to anything.
    "Check": {
        "Name": "port",
        "ServiceID": "db",
        "Status": "warning",
        "Definition": {"TCP": "127.77.0.2:5432", "Interval": "5s"},
    },
}


def record(binary: str, folder: Path) -> None:
    tokens = management_file(folder / "tokens", MANAGEMENT)
    (folder / "b.toml").write_text(toml({"tags": {"role": "web", "zone": "1", "rack": "7"}}))
    policy = ["--acl-default-policy", "allow", "--http-tokens", str(tokens)]

    with running(binary, folder / "a", *policy) as a:
        for path, body in {
            "kv/secret": "value",
            "kv/open": "value",
            "catalog/register": EXTERNAL,
            "acl/policy": {"Name": "hide", "Rules": 'key "secret" { policy = "deny" }'},
            f"acl/token/{ANONYMOUS}": {"Policies": [{"Name": "hide"}]},
        }.items():
            a.put(f"/v1/{path}?token={MANAGEMENT}", body)

        with running(binary, folder / "b", "--config", "b.toml", "--join", a.gossip) as b:
            b.run("tags set role=db added=yes")
            b.run("tags unset zone")
            wait("the policy is saved", (b.data / "acl.json").exists)
            b.put("/v1/kv/barrier", "acknowledged once all that has arrived is on the disk")

    shutil.rmtree(folder / "a")
    tokens.unlink()
