"""Five agents in three zones, each on a host of its own. The browser reaches them over a second
network, which no fault touches."""

import json
import signal
import urllib.parse
from pathlib import Path
from typing import Any

from tests.harness import (
    PREFERRED,
    Agent,
    Host,
    add_switches,
    call,
    request,
    require,
    toml,
    wait_long,
)

from .user import WRITE_TOKEN, write_tokens

ZONES = {"ant": "eu", "bee": "asia", "cat": "us", "dog": "us", "elk": "asia"}
VOTERS = ["ant", "bee", "cat"]
SETTINGS = """
name = "{name}"
cluster = "production"
bind = "{address}:7946"
http = "0.0.0.0:8510"
http_tokens = "../tokens"
keyring = "../keyring"
data_dir = "data"
join = ["10.0.0.1"]
profile = "local"
strong = ["locks/"]
voter = {voter}
tags.zone = "{zone}"
gossip.split_policy = "keep-majority"
# An agent that is cut off reaches its verdicts as soon as the others do.
gossip.suspicion_beta = 1
gossip.local_health_max = 0
"""


class Member:
    def __init__(self, name: str, number: int) -> None:
        self.name, self.http = name, f"10.1.0.{number}:8510"
        self.host = Host(name, f"10.0.0.{number}")
        self.host.connect(f"10.1.0.{number}", "office", "eth1")
        # No overload of the machine may cause a verdict.
        self.gossip: dict[str, object] = {"pause_tolerated": "10m"}
        self.write_settings()
        self.agent = Agent(name, host=self.host, wrapper=PREFERRED, config="settings").launch()

    def write_settings(self) -> None:
        settings = SETTINGS.format(
            name=self.name,
            address=self.host.address,
            voter=json.dumps(self.name in VOTERS),
            zone=ZONES[self.name],
        )
        self.host.write("settings", settings + toml(self.gossip, "gossip."))

    def change(self, **gossip: object) -> None:
        self.gossip |= gossip
        self.write_settings()
        self.put("/v1/tidings/reload")

    def signal(self, which: signal.Signals) -> None:
        self.agent.send_signal(which)

    def send(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        try:
            status, text = request(self.http, method, path, body, {"X-Consul-Token": WRITE_TOKEN})
        except OSError as error:
            return 0, str(error)
        return status, text

    def get(self, path: str) -> Any:
        status, text = self.send("GET", path)
        return json.loads(text) if status == 200 else None

    def put(self, path: str, body: object = None) -> Any:
        status, text = self.send("PUT", path, body)
        require(status == 200, f"{self.name}: PUT {path}: {status} {text}")
        return json.loads(text or "null")

    def attempt(self, command: str) -> tuple[bool, str]:
        return self.host.attempt(f"export TIDINGS_TOKEN={WRITE_TOKEN}\n{command}")

    def status_of(self, other: "Member") -> str:
        members = self.get("/v1/tidings/members") or []
        return next((it["status"] for it in members if it["name"] == other.name), "unknown")

    def register(self, name: str, tags: list[str]) -> None:
        service = {"Name": name, "Port": 8080, "Tags": tags, "Check": {"TTL": "1h"}}
        self.put("/v1/agent/service/register", service)
        self.report(name, "passing", "HTTP 200 OK")

    def report(self, service: str, status: str, output: str) -> None:
        check = urllib.parse.quote(f"service:{service}", safe="")
        self.put(f"/v1/agent/check/update/{check}", {"Status": status, "Output": output})


class Cluster:
    def __init__(self) -> None:
        add_switches()
        call(["ip", "link", "add", "office", "up", "type", "bridge"])
        call(["ip", "address", "add", "10.1.0.254/24", "dev", "office"])
        call(["tidings", "keyring", "add", "keyring"], capture_output=True)
        write_tokens(Path("tokens"))
        self.members = [Member(name, number) for number, name in enumerate(ZONES, 1)]
        self.ant, self.bee, self.cat, self.dog, self.elk = self.members
        self.wait_until_alive(self.members)
        init = f"tidings --http-addr {self.ant.http} consensus init {' '.join(VOTERS)}"
        wait_long(init, lambda: self.ant.attempt(init)[0], pause=1)

    def wait_until_alive(self, members: list[Member]) -> None:
        def sees_all(member: Member) -> bool:
            is_ready = member.send("GET", "/readyz")[0] == 200
            return is_ready and all(member.status_of(other) == "alive" for other in members)

        wait_long("the agents see each other", lambda: all(map(sees_all, members)))
