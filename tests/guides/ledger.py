"""Writes to a cluster from `tidings setup`, and checks it against what was acknowledged."""

import base64
import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from tests.harness import Host, require

from .production import Operator

AGENT = "127.0.0.1:8500"
# The client has a token of its own, and no certificate.
CLIENT = ". cluster/env; unset TIDINGS_CLIENT_CERT TIDINGS_CLIENT_KEY; export TIDINGS_TOKEN={}"
WRITES = ["kv put gossip/", "kv put locks/", "store put "]


class Ledger:
    def __init__(self, me: Operator) -> None:
        self.me = me
        self.token = me.type("tidings acl token create --policy global-management").split()[-1]
        self.written: dict[str, set[str]] = {command: set() for command in WRITES}
        self.attempts = 0
        self.failures: list[str] = []
        self.generation = 0
        self.query = ""
        self.tokens: list[dict[str, str]] = []

    def ask(self, host: Host, request: str, body: object = None) -> Any:
        method, path = request.split()
        status, answer = host.ask(AGENT, method, f"/v1/{path}", body, self.token)
        require(status == 200, f"{host}: {request} got {status}")
        return answer

    def change_records(self, host: Host) -> None:
        """Replaces the external service, the prepared query and the token of the last call."""
        if self.generation:
            self.ask(host, "PUT catalog/deregister", {"Node": f"db{self.generation}"})
            self.ask(host, f"DELETE query/{self.query}")
            self.ask(host, f"DELETE acl/token/{self.tokens[-1]['AccessorID']}")

        self.generation += 1
        service = {"Service": {"Service": "db"}}
        node = {"Node": f"db{self.generation}", "Address": f"192.0.2.{self.generation}"}
        self.ask(host, "PUT catalog/register", node | service)
        self.query = self.ask(host, "POST query", {"Name": "db", **service})["ID"]
        self.tokens.append(self.ask(host, "PUT acl/token", {}))

    @contextmanager
    def load(self, failures_max: int = 0) -> Iterator[None]:
        before = len(self.failures)
        stop = threading.Event()
        writer = threading.Thread(target=self.keep_writing, args=[stop])
        writer.start()
        try:
            yield
        finally:
            stop.set()
            writer.join()
        require(len(self.failures) - before <= failures_max, f"writes failed: {self.failures}")

    def keep_writing(self, stop: threading.Event) -> None:
        while not stop.wait(0.1):
            self.attempts += 1
            command = WRITES[self.attempts % len(WRITES)]
            number = str(self.attempts)

            line = f"{CLIENT.format(self.token)}; tidings {command}{number} {number}"
            succeeded, printed = self.me.attempt(line)
            if succeeded:
                self.written[command].add(number)
            else:
                self.failures.append(printed)

    def check(self, host: Host) -> None:
        keys = {
            it["Key"]: base64.b64decode(it["Value"]) for it in self.ask(host, "GET kv/?recurse")
        }
        for command in WRITES[:2]:
            prefix = command.split()[-1]
            lost = [it for it in self.written[command] if keys.get(prefix + it) != it.encode()]
            require(not lost, f"{host} lacks {lost} under {prefix}")

        numbers = list(self.written[WRITES[2]])
        urls = f"{AGENT}/v1/tidings/store/{{{','.join(numbers)}}}"
        values = host.run(f"curl -s -w ' ' -H 'X-Consul-Token: {self.token}' '{urls}'")
        require(values.split() == numbers, f"the store answers {values} at {host}")

        queries = self.ask(host, "GET query")
        require([it["ID"] for it in queries] == [self.query], f"{host} has {json.dumps(queries)}")
        found = host.run("dig +short @127.0.0.1 -p 8600 db.service.consul db.query.consul")
        require(found.split() == [f"192.0.2.{self.generation}"] * 2, f"DNS on {host}: {found}")

        for token in self.tokens:
            status, _ = host.ask(AGENT, "GET", "/v1/acl/token/self", token=token["SecretID"])
            require(status == (200 if token is self.tokens[-1] else 403), f"{host}: {token}")
