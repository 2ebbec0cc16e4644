"""Clients that take turns with one lock, and count their turns in a strong key."""

import http.client
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from tests.harness import LONG_PATIENCE, request, require

LOCK, COUNT = "/v1/kv/locks/turn", "/v1/kv/locks/count"


class Contenders:
    """One for each agent. Their sessions never end, so only a release frees the lock."""

    def __init__(self, addresses: list[str]) -> None:
        self.addresses, self.turns = addresses, 0
        self.holding, self.stopping = threading.Lock(), threading.Event()
        insist(addresses[0], "PUT", COUNT, "0")
        pool = ThreadPoolExecutor(len(addresses))
        self.threads = [pool.submit(self.contend, address) for address in addresses]

    def contend(self, address: str) -> None:
        endless: dict[str, list[str]] = {"NodeChecks": [], "Checks": []}
        session = json.loads(insist(address, "PUT", "/v1/session/create", endless))["ID"]
        while not self.stopping.wait(0.1):
            if json.loads(insist(address, "PUT", f"{LOCK}?acquire={session}")):
                require(self.holding.acquire(blocking=False), "the lock has two holders")
                self.take_turn(address)
                self.holding.release()
                insist(address, "PUT", f"{LOCK}?release={session}")

    def take_turn(self, address: str) -> None:
        """With compare-and-set, a write that is repeated cannot take effect in a later turn."""
        self.check_count(address)
        index = json.loads(insist(address, "GET", COUNT))[0]["ModifyIndex"]
        insist(address, "PUT", f"{COUNT}?cas={index}", str(self.turns + 1))
        self.turns += 1

    def check_count(self, address: str) -> None:
        count = int(insist(address, "GET", f"{COUNT}?raw"))
        require(count == self.turns, f"a strong key has counted {count} of {self.turns} turns")

    def raise_failures(self) -> None:
        for thread in self.threads:
            if thread.done():
                thread.result()

    def stop(self) -> None:
        self.stopping.set()
        for thread in self.threads:
            thread.result(LONG_PATIENCE)
        for address in self.addresses:
            self.check_count(address)


def insist(address: str, method: str, path: str, body: object = None) -> str:
    """Repeats a request while its agent is down or has no quorum."""
    deadline = time.monotonic() + LONG_PATIENCE
    while True:
        try:
            status, text = request(address, method, path, body)
        except (OSError, http.client.HTTPException) as error:
            status, text = 503, str(error)
        if status == 200:
            return str(text)
        is_passing = status in (500, 503) and time.monotonic() < deadline
        require(is_passing, f"{method} {path} at {address}: {status} {text}")
        time.sleep(0.1)
