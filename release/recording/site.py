"""A site that `tidings setup` has made, whose folder, files and backups become a fixture.

It has ACLs, prepared queries, ordered and split keys, a second database, and a gateway that keeps
a prefix of another site. crates/agent/tests/agent/releases/site.rs expects what is written here.
"""

import json
import subprocess
import tomllib
from contextlib import closing
from pathlib import Path
from typing import Any

from tests.harness import LONG_PATIENCE, Agent, free_port, request, require, wait_long
from tests.store.workload import Connection, Entrance

# The agents that open the fixture look for their old peers. No test listens on these addresses.
EAST = {"a": "127.77.1.1", "b": "127.77.1.2", "c": "127.77.1.3"}
WEST = {"w": "127.77.2.1"}
DAYS = 3650  # the longest that `setup` allows
ELEMENTS = 3000  # above 1,024, a set or hash is split
SHOP_SECRET = "00000000-0000-4000-8000-000000000001"
DELETED_SECRET = "00000000-0000-4000-8000-000000000002"


class Member(Agent):
    """An agent whose requests and commands have the operator's token."""

    token = ""

    def send(self, method: str, path: str, body: object = None) -> str:
        status, text = request(self.http, method, path, body, {"X-Consul-Token": self.token})
        require(status == 200, f"{self.name}: {method} {path}: {status} {text}")
        return str(text)

    def run(self, words: str) -> str:
        access = {"TIDINGS_HTTP_ADDR": self.http, "TIDINGS_TOKEN": self.token}
        command = [self.binary, *words.split()]
        return subprocess.check_output(command, cwd=self.options["cwd"], env=access, text=True)

    def shows(self, path: str, expected: str) -> bool:
        _, text = request(self.http, "GET", path, None, {"X-Consul-Token": self.token})
        return bool(text == expected)


class Site:
    def __init__(self, binary: str, folder: Path) -> None:
        self.binary, self.folder = binary, folder
        self.agents: dict[str, Member] = {}
        self.redis_port = free_port()

    @property
    def a(self) -> Member:
        return self.agents["a"]

    def fill(self) -> None:
        self.found("east", EAST, "--pool pool --gateway a")
        self.found("west", WEST, "--pool pool --gateway w --wan-access read")
        self.write_acls()
        self.write_queries()
        self.write_store()
        self.a.run("kv put plain value")
        self.a.run("kv put locks/key value")
        self.keep_prefix()

    def found(self, site: str, hosts: dict[str, str], flags: str) -> None:
        listed = " ".join(f"{name}={address}" for name, address in hosts.items())
        self.setup(f"init {site} {listed} --datacenter {site} --ttl {DAYS}d {flags}")
        for name, address in hosts.items():
            self.start(site, name, address)
        for name in hosts:
            self.agents[name].wait_until_ready(LONG_PATIENCE)
        self.setup(f"finish {site}")

    def setup(self, words: str) -> None:
        subprocess.run([self.binary, "setup", *words.split()], cwd=self.folder, check=True)

    def start(self, site: str, name: str, address: str, files: str | None = None) -> None:
        """NAME.toml has the host's settings, with paths inside the fixture."""
        files = files or f"{site}/hosts/{name}"
        settings = (self.folder / files / "agent.toml").read_text()
        settings = settings.replace("/etc/tidings", files)
        settings = settings.replace("/var/lib/tidings", name).replace("/var/log/tidings", name)
        settings = settings.replace("0.0.0.0", address)
        if name == "a" and "wan" in tomllib.loads(settings):
            settings += 'wan_keep = ["west:config/"]\n'
        (self.folder / f"{name}.toml").write_text(settings)
        (self.folder / name).mkdir(mode=0o700, exist_ok=True)

        agent = Member(
            name,
            flags=["--name", name, "--bind", f"{address}:7946"],
            binary=self.binary,
            bare=True,
            options={"cwd": self.folder},
            config=f"{name}.toml",
            http=f"127.0.0.1:{free_port()}",
            redis=f"127.0.0.1:{self.redis_port}" if name == "a" else None,
            dns="off",
            profile="local",
        )
        agent.token = (self.folder / site / "operator.token").read_text().strip()
        self.agents[name] = agent.launch()

    def write_acls(self) -> None:
        rules = 'key_prefix "shop/" { policy = "write" }'
        self.a.put("/v1/acl/policy", {"Name": "shop", "Rules": rules})
        self.a.put("/v1/acl/role", {"Name": "clerk", "Policies": [{"Name": "shop"}]})
        self.a.put("/v1/acl/token", {"SecretID": SHOP_SECRET, "Roles": [{"Name": "clerk"}]})

        all_rights = {"SecretID": DELETED_SECRET, "Policies": [{"Name": "global-management"}]}
        deleted = self.a.ask("PUT", "/v1/acl/token", all_rights)
        self.a.send("DELETE", f"/v1/acl/token/{deleted['AccessorID']}")

    def write_queries(self) -> None:
        self.a.put("/v1/agent/service/register", {"Name": "web", "Port": 80})
        service = {"Service": "web", "Failover": {"Datacenters": ["west"]}}
        self.a.send("POST", "/v1/query", {"Name": "front", "Service": service})

        template = {"Type": "name_prefix_match", "Regexp": "^any-(.+)$"}
        matched = {"Service": "${match(1)}"}
        self.a.send("POST", "/v1/query", {"Name": "any-", "Template": template, "Service": matched})

        deleted = self.a.ask("POST", "/v1/query", {"Name": "deleted", "Service": service})
        self.a.send("DELETE", f"/v1/query/{deleted['ID']}")

    def write_store(self) -> None:
        with closing(Connection(Entrance("a", None, self.redis_port))) as redis:

            def call(command: str) -> Any:
                return redis.call(*command.split())

            call(f"AUTH app {(self.folder / 'east/redis.password').read_text()}")
            require(call("SET ordered 40 NX") == "OK", "the store has no ordering")
            for command in ["MULTI", "INCR ordered", "INCR ordered", "SET {ordered}:a b", "EXEC"]:
                call(command)
            require(call("GET ordered") == "42", "the transaction has not run")

            for first in range(0, ELEMENTS, 250):
                numbers = range(first, first + 250)
                call("SADD set " + " ".join(f"e{number}" for number in numbers))
                call("HSET hash " + " ".join(f"f{number} {number}" for number in numbers))
            for command in ["SREM set e0", "HDEL hash f0", "SET k zero", "SELECT 15", "SET k last"]:
                call(command)

    def keep_prefix(self) -> None:
        west = self.agents["w"]
        for words in ["put config/deleted value", "delete config/deleted", "put config/limit 100"]:
            west.run(f"kv {words}")
        path = "/v1/kv/config/limit?dc=west&stale&raw"
        wait_long("east has the kept key", lambda: self.a.shows(path, "100"))

    def finish(self) -> None:
        """Takes each kind of backup. All agents stop, so that their files are complete."""
        self.a.run("status --wait")
        self.a.run("backup backup")
        (self.folder / "export.json").write_text(self.a.run("kv export"))
        require(len(json.loads((self.folder / "export.json").read_text())) == 2, "the export")

        for agent in self.agents.values():
            agent.stop()
        (self.folder / "recorded-in").write_text(str(self.folder))

    def close(self) -> None:
        for agent in self.agents.values():
            agent.kill()
