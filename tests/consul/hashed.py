"""Unmodified clients follow hashed indexes, which rise, fall and return.

A service and a key alternate between two states, so one of the two directions lowers each index.
"""

import http.server
import json
import sys
import threading
from collections.abc import Callable
from pathlib import Path

from tests.harness import Agent, Process, free_port, peers, wait
from tests.monitoring.real_prometheus import Prometheus

from .clients import HERE, Backend, Traefik, VictoriaMetrics, Watcher

RULE = "traefik/http/routers/r/rule"
# Whether a client sees the service, or the route. None if it cannot say.
Sees = Callable[[], bool | None]


class Discovering(Prometheus):
    def __init__(self, agent: Agent) -> None:
        self.addr = f"127.0.0.1:{free_port()}"
        source = {"server": agent.http, "refresh_interval": "1s", "tags": ["scraped"]}
        job = {"job_name": "web", "consul_sd_configs": [source]}
        Path("prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
        program = peers.folder("upstream-prometheus") / "bin/prometheus"
        self.process = Process("prometheus", [program, f"--web.listen-address={self.addr}"])


def consul_watch(agent: Agent, kind: str, name: str, sign: str) -> Sees:
    flags = [f"-http-addr={agent.http}", f"-type={kind}", f"-{kind}={name}"]
    process = Process(f"watch-{kind}", [peers.path("consul"), "watch", *flags, "cat"])
    return lambda: sign in process.last_line()


def start_clients(agent: Agent) -> dict[str, Sees]:
    traefik = Traefik(agent, "watch=true refreshInterval=1h")
    prometheus = Discovering(agent)
    prometheus.wait_until_ready()
    modules = {"NODE_PATH": str(peers.folder("npm") / "node_modules")}
    clients: dict[str, Sees] = {
        "Traefik's catalog": traefik.sees,
        "Traefik's keys": lambda: traefik.answers("/on"),
        "Prometheus": lambda: bool(prometheus.get("targets")["activeTargets"]),
        "VictoriaMetrics": VictoriaMetrics(agent).sees,
        "npm consul": Watcher("npm", ["node", HERE / "watch.js"], modules, agent).sees,
        "consul watch of a service": consul_watch(agent, "service", "web", "scraped"),
        "consul watch of a key": consul_watch(agent, "key", RULE, '"Flags":1'),
    }
    for name in ["python-consul", "py-consul"]:
        path = {"PYTHONPATH": str(peers.folder(name))}
        clients[name] = Watcher(name, [sys.executable, HERE / "watch.py"], path, agent).sees
    return clients


def expect(clients: dict[str, Sees], expected: bool) -> None:
    def lagging() -> list[str]:
        return [name for name, sees in clients.items() if sees() != expected]

    wait(lambda: f"{lagging()} see {expected}", lambda: not lagging(), 0.3)


def main() -> None:
    backend = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Backend)
    threading.Thread(target=backend.serve_forever, daemon=True).start()
    port = backend.server_address[1]

    Path("agent.toml").write_text("hashed_indexes = true")
    agent = Agent("hashed", config="agent.toml").start()
    url = f"http://127.0.0.1:{port}"
    agent.put("/v1/kv/traefik/http/routers/r/service", "s")
    agent.put("/v1/kv/traefik/http/services/s/loadbalancer/servers/0/url", url)
    clients = start_clients(agent)

    for _ in range(3):
        agent.put("/v1/agent/service/register", {"Name": "web", "Port": port, "Tags": ["scraped"]})
        agent.put(f"/v1/kv/{RULE}?flags=1", "Path(`/on`)")
        expect(clients, True)

        agent.put("/v1/agent/service/deregister/web")
        agent.put(f"/v1/kv/{RULE}", "Path(`/off`)")
        expect(clients, False)
    print(f"these follow hashed indexes: {', '.join(clients)}")


if __name__ == "__main__":
    main()
