"""Traefik fails no request while a firewall drops the gossip of its agent, nor when that ends.

The arguments say which packets are dropped: those in `both` directions, which is the default, or
only those of the `input` or the `output`. With `restart`, the agent also restarts during the cut.
The grace period is short, so that each cut outlasts it.

Traefik has one route from the catalog, and one from keys, which it reads with `?consistent`.
"""

import shlex
import sys
import time
from collections import Counter
from collections.abc import Callable

from tests.harness import PREFERRED, TIDINGS, Agent, Host, add_switches, peers, require, wait_long

AGENT = "127.0.0.1:8500"
GRACE_SECONDS = 20
BOTH = ["input", "output"]
HOOKS = {"both": BOTH, "input": ["input"], "output": ["output"], "restart": BOTH}
TRAEFIK = [
    "--entrypoints.web.address=:80",
    "--entrypoints.web.asDefault=true",
    "--entrypoints.keys.address=:81",
    "--global.checkNewVersion=false",
    f"--providers.consulcatalog.endpoint.address={AGENT}",
    "--providers.consulcatalog.watch=true",
    "--providers.consulcatalog.defaultRule=PathPrefix(`/`)",
    f"--providers.consul.endpoints={AGENT}",
    "--providers.providersThrottleDuration=10ms",  # or it would sleep through a short gap
]
KEYS = {
    "traefik/http/routers/keys/rule": "PathPrefix(`/`)",
    "traefik/http/routers/keys/service": "keys",
    "traefik/http/routers/keys/entrypoints/0": "keys",
    "traefik/http/services/keys/loadbalancer/servers/0/url": "http://10.0.0.1:8080",
}


def start_agent(host: Host) -> Agent:
    flags = ["--join=10.0.0.1", "--plaintext", f"--bind={host.address}", "--data-dir=data"]
    wrapper = ["env", f"TIDINGS_LAST_KNOWN_LIMIT={GRACE_SECONDS}s", *PREFERRED]
    agent = Agent(host.name, flags=flags, host=host, wrapper=wrapper).launch()
    wait_long(f"{host} is ready", lambda: host.ask(AGENT, "GET", "/readyz")[0] == 200)
    return agent


def start_backend(host: Host) -> None:
    host.start("web", [sys.executable, "-m", "http.server", "8080", "--directory=/run"])
    wait_long(f"{host} serves", lambda: host.ask("127.0.0.1:8080", "GET", "/")[0] == 200)
    status, _ = host.ask(AGENT, "PUT", "/v1/agent/service/register", {"Name": "web", "Port": 8080})
    require(status == 200, f"the registration got {status}")


class Proxy:
    def __init__(self, host: Host) -> None:
        self.host = host
        self.agent = start_agent(host)
        self.statuses: Counter[int] = Counter()
        for key, value in KEYS.items():
            host.run(shlex.join([str(TIDINGS), "kv", "put", key, value]))
        host.start("traefik", [str(peers.path("traefik")), *TRAEFIK])
        wait_long("Traefik has a route", lambda: self.request() == 200)

    def request(self) -> int:
        """The worse status of the two routes."""
        statuses = [self.host.ask(f"127.0.0.1:{port}", "GET", "/")[0] for port in [80, 81]]
        return next((status for status in statuses if status != 200), 200)

    def probe(self) -> int:
        return self.host.ask(AGENT, "GET", "/readyz?connected")[0]

    def alive(self) -> int:
        return len(self.host.ask_agent("/v1/status/peers"))

    def serve_until(self, what: str, condition: Callable[[], bool]) -> None:
        """Sends requests until then, and for three more seconds."""

        def holds() -> bool:
            self.statuses[self.request()] += 1
            return condition()

        wait_long(what, holds, pause=0.1)
        for _ in range(30):
            self.statuses[self.request()] += 1
            time.sleep(0.1)
        require(set(self.statuses) == {200}, f"until {what}, Traefik gave {dict(self.statuses)}")

    def drop_gossip(self, hooks: list[str]) -> None:
        self.host.run("nft add table inet cut")
        for hook in hooks:
            self.host.run(
                f"nft 'add chain inet cut {hook} {{ type filter hook {hook} priority 0; }}'"
            )
            for port in ["sport", "dport"]:
                self.host.run(f"nft add rule inet cut {hook} th {port} 7946 drop")

    def outlast_grace_period(self) -> None:
        end = time.monotonic() + GRACE_SECONDS
        self.serve_until("the grace period is over", lambda: time.monotonic() > end)

        answer = self.host.run("dig @127.0.0.1 -p 8600 web.service.consul")
        require("Stale Answer" in answer and "ANSWER: 2" in answer, f"DNS answers {answer}")

    def expect_refusals(self) -> None:
        """The write wakes Traefik's watch, so that it gets an error too."""
        priority = self.statuses.total()
        self.host.run(f"{TIDINGS} kv put traefik/http/routers/keys/priority {priority}")
        for path in ["/v1/kv/traefik?recurse&consistent", "/v1/catalog/services?consistent"]:
            status, _ = self.host.ask(AGENT, "GET", path)
            require(status == 500, f"{path} got {status} during the cut")

        text = self.host.run(f"{TIDINGS} backup backup --keep 1 2>&1; echo status $?")
        require("but incomplete" in text and "status 1" in text, f"the backup says: {text}")
        self.serve_until("Traefik has had its error", lambda: True)

    def survive(self, case: str) -> None:
        self.statuses.clear()
        self.drop_gossip(HOOKS[case])
        if case == "output":
            # The agent still hears the others, and takes each back soon after its verdict.
            self.serve_until("verdicts have come and gone", lambda: self.statuses.total() > 700)
        else:
            self.serve_until("the others have failed", lambda: self.alive() == 1)
        if case == "restart":
            self.agent.kill()
            self.agent = start_agent(self.host)
            self.serve_until(
                "it lists the others", lambda: len(self.host.ask_agent("/v1/agent/members")) == 4
            )
        if case == "both":
            self.outlast_grace_period()
        require(self.probe() == 503, "the probe passes during the cut")
        self.expect_refusals()

        self.host.run("nft delete table inet cut")
        self.serve_until("all are back", lambda: self.alive() == 4 and self.probe() == 200)
        print(f"{case}: all {self.statuses.total()} requests succeeded")


def main(cases: list[str]) -> None:
    require(set(cases) <= set(HOOKS), f"{cases}: expected some of {', '.join(HOOKS)}")
    peers.offer("nft", "dig")
    add_switches()
    *others, last = [Host(f"n{number}", f"10.0.0.{number}") for number in range(1, 5)]
    for host in others:
        start_agent(host)
    for host in others[:2]:
        start_backend(host)

    proxy = Proxy(last)
    proxy.serve_until("all have joined", lambda: proxy.alive() == 4)
    for case in cases:
        proxy.survive(case)


if __name__ == "__main__":
    main(sys.argv[1:] or ["both"])
