"""Clients on each Node. They write keys, hold a lock, and try all the time to take it away."""

import http.client
import itertools
import json
import threading
from typing import Any

from tests.harness import Failed, eventually, require

from .cluster import NODES, Cluster
from .network import authority

LOCK = "/v1/kv/locks/report"


class Workload:
    def __init__(self, cluster: Cluster, token: str) -> None:
        self.cluster, self.token = cluster, token
        self.numbers = itertools.count()
        self.acknowledged: set[str] = set()
        self.refusals = 0
        self.ending = threading.Event()
        self.rivals = [threading.Thread(target=self.contend, args=[node]) for node in NODES]

    def send(
        self, to: tuple[str, int], method: str, path: str, body: str, headers: dict[str, str]
    ) -> tuple[http.client.HTTPResponse, str]:
        connection = http.client.HTTPConnection(authority(*to), timeout=5)
        try:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise Failed(f"{method} {path} at {to}: {error!r}") from error
        finally:
            connection.close()

    def agent(self, node: str) -> tuple[str, int]:
        return self.cluster.endpoint("tidings", 8500, "TCP", node)

    def request(self, to: tuple[str, int], method: str, path: str, body: str = "") -> Any:
        headers = {"Host": "tidings.tidings:8500", "Authorization": f"Bearer {self.token}"}
        response, text = self.send(to, method, path, body, headers)
        require(response.status == 200, f"{method} {path} at {to}: {response.status} {text}")
        return json.loads(text)

    def ask(self, method: str, path: str, body: str = "", node: str = NODES[0]) -> Any:
        return eventually(lambda: self.request(self.agent(node), method, path, body))

    def hold_lock(self) -> None:
        # Without a lock delay, a rival would get the lock as soon as the holder lost it.
        session = json.dumps({"TTL": "1h", "NodeChecks": [], "LockDelay": "0s"})
        self.holder = self.ask("PUT", "/v1/session/create", session)["ID"]
        self.rival = self.ask("PUT", "/v1/session/create", session)["ID"]
        require(self.ask("PUT", f"{LOCK}?acquire={self.holder}", "holder"), "the lock is granted")
        self.held = self.ask("GET", LOCK)
        for rival in self.rivals:
            rival.start()

    def contend(self, node: str) -> None:
        while not self.ending.wait(0.7):
            try:
                self.write(self.agent(node), "service")
                granted = self.request(self.agent(node), "PUT", f"{LOCK}?acquire={self.rival}")
            except Failed:  # the Node has no agent, or there is no quorum
                continue
            require(not granted, f"a rival on {node} got the held lock")
            self.refusals += 1

    def write(self, to: tuple[str, int], prefix: str) -> None:
        key = f"{prefix}/{next(self.numbers)}"
        require(self.request(to, "PUT", f"/v1/kv/{key}", key), f"{key} is written")
        self.acknowledged.add(key)

    def check_data(self) -> None:
        """Every agent has each acknowledged key, and sees the lock as it was granted."""
        for pod in self.cluster.pods.values():
            to, expected = (pod.address, pod.port_number("http")), self.acknowledged.copy()
            lost = expected - set(self.request(to, "GET", "/v1/kv/?keys&consistent"))
            require(not lost, f"{pod.name} lacks {sorted(lost)}")
            lock = self.request(to, "GET", LOCK)
            require(lock == self.held, f"the lock was {self.held}, and is {lock} at {pod.name}")

    def pass_lock_on(self) -> None:
        self.ending.set()
        for rival in self.rivals:
            rival.join()
        require(self.refusals, "the rivals have tried")
        require(self.ask("PUT", f"{LOCK}?release={self.holder}"), "the holder releases the lock")
        require(self.ask("PUT", f"{LOCK}?acquire={self.rival}", node=NODES[1]), "a rival gets it")
        (before,), (after,) = self.held, self.ask("GET", LOCK)
        require(after["LockIndex"] == before["LockIndex"] + 1, f"one grant: {before}, {after}")
        require(after["ModifyIndex"] > before["ModifyIndex"], f"indexes rise: {before}, {after}")
