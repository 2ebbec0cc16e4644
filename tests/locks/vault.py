"""Three Vault servers, to which secrets are written all the time."""

import itertools
import json
import time
from typing import Any

from tests.harness import Host, require, wait_long

from .client import Client
from .guide import Guide
from .probes import Probes

CONFIG = "/etc/vault.d/vault.hcl"


class Vault(Client):
    name = "Vault"
    guide = Guide("vault")
    token = ""

    def ask(self, host: Host, method: str, path: str, body: object = None) -> tuple[int, Any]:
        return host.ask("127.0.0.1:8200", method, f"/v1/{path}", body, self.token)

    def health(self, host: Host) -> int:
        """200 if it is active, 429 on standby, 501 before its initialisation, 503 if sealed."""
        return self.ask(host, "GET", "sys/health")[0]

    def start(self) -> None:
        first, *others = self.hosts
        for host in self.hosts:
            host.write(CONFIG, self.guide.file(CONFIG, host))
            host.start("vault", ["vault", "server", f"-config={CONFIG}"])
        wait_long("Vault starts", lambda: all(self.health(host) == 501 for host in self.hosts))
        init = "vault operator init -address=http://127.0.0.1:8200 -key-shares=1 -key-threshold=1"
        keys = json.loads(first.run(f"{init} -format=json"))
        self.token, key = keys["root_token"], {"key": keys["unseal_keys_b64"][0]}
        self.until_done(first, "sys/unseal", key)
        wait_long("Vault is active", lambda: self.health(first) == 200)
        for host in others:
            self.until_done(host, "sys/unseal", key)
        self.until_done(first, "sys/mounts/secret", {"type": "kv"})
        self.numbers = itertools.count()
        self.acknowledged: list[int] = []
        self.active = Probes(self.hosts, lambda host: self.health(host) == 200)
        self.writers = Probes(self.hosts, self.write)
        self.guide.run("dig", others[0])

    def until_done(self, host: Host, path: str, body: object = None) -> None:
        wait_long(
            f"Vault on {host}: {path}", lambda: self.ask(host, "PUT", path, body)[0] in [200, 204]
        )

    def write(self, host: Host) -> bool:
        """A standby forwards the request to the active server."""
        time.sleep(0.2)
        number = next(self.numbers)
        if self.ask(host, "PUT", f"secret/{number}", {"number": number})[0] != 204:
            return False
        self.acknowledged.append(number)
        return True

    def holders(self) -> set[Host]:
        return self.active.succeeding()

    def terms(self) -> int:
        return len(self.active.periods)

    def works(self, hosts: list[Host], since: float) -> bool:
        active = {host.name for host in self.active.succeeding(since)}
        standby = {host.name for host in hosts} - active
        return (
            len(active) == 1
            and self.writers.succeeding(since) == set(hosts)
            and all(host.finds("vault", "active") == active for host in hosts)
            and all(host.finds("vault", "standby") == standby for host in hosts)
        )

    def hand_over(self) -> None:
        before = self.holders()
        self.until_done(self.hosts[0], "sys/step-down")
        wait_long("another Vault is active", lambda: self.holders() - before)

    def check_exclusion(self) -> None:
        self.active.check_exclusion("active Vault servers")

    def finish(self) -> str:
        self.writers.stop()
        # A server empties its cache when it becomes active, so the next one reads from Tidings.
        self.hand_over()
        (active,) = self.holders()
        for number in self.acknowledged:
            status, secret = self.ask(active, "GET", f"secret/{number}")
            kept = status == 200 and secret["data"] == {"number": number}
            require(kept, f"Vault has lost the secret {number}: {status} {secret}")
        self.active.stop()
        return f"all {len(self.acknowledged)} secrets kept; active: {self.active.gaps()}"
