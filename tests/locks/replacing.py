"""Replaces three real voters twice over: tests/locks/run replacing [leave] [terminate] [kill]

Meanwhile, the agent x holds a lock and writes, and the agent y tries to take that lock. Each way
has its own cluster on loopback. `terminate` takes seven minutes, so CI does not run this.
"""

import json
import shutil
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

from tests.harness import Cluster, request, require, wait_long

HOSTS = "abcdefghi"
LEFT_AFTER = 60  # the default of replace_left_voter_after, in seconds


class Voters(Cluster):
    def found(self) -> None:
        for name in "xy" + HOSTS[:3]:
            self.start(name)
        self.run("status --wait")
        self.run("consensus init a b c")

    def start(self, name: str) -> None:
        self.add(name, "--strong", "locks/", *(["--voter"] if name in HOSTS else []))

    def run(self, command: str, through: str = "x") -> None:
        done = self.agents[through].attempt(command)
        require(done.returncode == 0 and not done.stderr, f"{command}\n{done.stderr}")

    def ask(self, through: str, method: str, path: str, body: object = None) -> Any:
        """Returns None if the request fails."""
        status, text = request(self.agents[through].http, method, path, body)
        return json.loads(text) if status == 200 else None

    def insist(self, through: str, method: str, path: str, body: object = None) -> Any:
        answers: list[Any] = []

        def succeeds() -> bool:
            answers.append(self.ask(through, method, path, body))
            return bool(answers[-1])

        wait_long(f"{method} {path}", succeeds)
        return answers[-1]

    def named(self, *roles: str) -> str:
        voters = self.insist("x", "GET", "/v1/tidings/consensus")["voters"]
        return "".join(it["name"] for it in voters if it["role"] in roles)

    def replace(self, old: str, new: str, way: str) -> float:
        """Returns the seconds from the command or the signal until the spare votes."""
        self.start(new)
        wait_long(f"{new} is a spare", lambda: new in self.named("spare"))
        began = time.monotonic()
        if way == "leave":
            self.run("leave", through=old)
        self.agents[old].stop(signal.SIGKILL if way == "kill" else signal.SIGTERM)
        shutil.rmtree(self.agents[old].data)
        if way == "kill":
            x, command = self.agents["x"], f"force-leave {old}"
            wait_long(f"{old} is removed", lambda: x.attempt(command).returncode == 0)
        if way == "terminate":
            time.sleep(max(0, began + LEFT_AFTER - 5 - time.monotonic()))
            require(new in self.named("spare"), f"{old} had no time to restart")
        wait_long(f"{new} has replaced {old}", lambda: old not in self.named("leader", "follower"))
        return time.monotonic() - began


class Clients:
    """Records what was acknowledged, and whether the rival ever got the lock."""

    def __init__(self, cluster: Voters) -> None:
        self.cluster, self.done = cluster, threading.Event()
        self.sessions = {
            name: cluster.insist(name, "PUT", "/v1/session/create", {"LockDelay": "0s"})["ID"]
            for name in "xy"
        }
        cluster.insist("x", "PUT", self.acquisition("x"))
        self.written: list[str] = []
        self.failed = self.refused = 0

    def acquisition(self, name: str) -> str:
        return f"/v1/kv/locks/held?acquire={self.sessions[name]}"

    def work(self) -> None:
        while not self.done.wait(0.1):
            key = f"locks/key/{len(self.written) + self.failed}"
            if self.cluster.ask("x", "PUT", f"/v1/kv/{key}", key):
                self.written.append(key)
            else:
                self.failed += 1
            granted = self.cluster.ask("y", "PUT", self.acquisition("y"))
            require(not granted, "the lock was granted twice")
            self.refused += granted is False

    def check(self) -> str:
        kept = self.cluster.insist("y", "GET", "/v1/kv/locks/key/?keys")
        require(set(self.written) <= set(kept), f"lost: {set(self.written) - set(kept)}")
        (held,) = self.cluster.insist("y", "GET", "/v1/kv/locks/held")
        holding = (held.get("Session"), held["LockIndex"])
        require(holding == (self.sessions["x"], 1), f"the lock has changed hands: {held}")
        return (
            f"{len(self.written)} writes kept, {self.failed} failed, "
            f"the lock refused {self.refused} times"
        )


def replace_all(way: str) -> None:
    with Voters() as cluster, ExitStack() as stack:
        cluster.found()
        clients = Clients(cluster)
        working = stack.enter_context(ThreadPoolExecutor(1)).submit(clients.work)
        stack.callback(clients.done.set)
        times = [cluster.replace(old, new, way) for old, new in zip(HOSTS, HOSTS[3:], strict=False)]
        clients.done.set()
        working.result()
        require(cluster.named("leader", "follower") == HOSTS[-3:], "the last three hosts vote")
        took = f"each in {min(times):.1f} to {max(times):.1f} s"
        print(f"ok {way}: {len(times)} voters replaced, {took}; {clients.check()}", flush=True)


def main() -> None:
    ways = ["leave", "terminate", "kill"]
    require(set(sys.argv[1:]) <= set(ways), f"the ways are {', '.join(ways)}")
    for way in sys.argv[1:] or ways:
        replace_all(way)


if __name__ == "__main__":
    main()
