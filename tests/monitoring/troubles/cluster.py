"""Six hosts with certificates and the default profile, and a Prometheus that scrapes them."""

import threading
from collections.abc import Sequence
from contextlib import suppress
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from tests.harness import CHECKOUT, Agent, Host, call, network_of, request, require, toml
from tests.monitoring.real_prometheus import Prometheus, shortened
from tests.store.agents import Agents
from tests.store.workload import PORT

HTTP = "127.0.0.1:8500"
ROLES = ["--role=voter", "--role=store", "--role=administrator", "--service=*"]
# Enough for each member of the store to own some.
KEYS = [f"/v1/tidings/store/witness:{number}" for number in range(20)]


class Cluster(Agents):
    """n1 to n3 vote, n1 to n5 hold the store, and n6 does neither."""

    def __init__(self) -> None:
        call(["tidings", "authority", "init"], capture_output=True)
        self.changed: dict[Host, dict[str, object]] = {}  # settings
        self.acknowledged = 0  # the value of all keys
        super().__init__()
        self.n1, self.n2, self.n3, self.n4, self.n5, self.n6 = self.hosts
        self.start(self.n6)
        rules = shortened((CHECKOUT / "monitoring/alerts.yml").read_text())
        job = {"job_name": "tidings", "static_configs": [{"targets": [*map(relay, self.hosts)]}]}
        self.prometheus = Prometheus([job], rules.replace("< 15 * 60", "< 15"))
        self.prometheus.wait_until_ready()

    def start(self, host: Host, wrapper: Sequence[str] = ()) -> None:
        if not Path(f"{host}.cert").exists():
            self.issue(host)
        self.write_settings(host)
        agent = Agent(host.name, host=host, wrapper=wrapper, config="settings")
        self.running[host] = agent.launch()

    def stop(self, host: Host) -> None:
        self.running.pop(host).stop()

    def write_settings(self, host: Host) -> None:
        settings = {
            "name": host.name,
            "bind": f"{host.address}:7946",
            "join": [it.address for it in self.voters],
            "dns": "off",
            "redis": f"127.0.0.1:{PORT}",
            "data_dir": "/var/lib/tidings",
            "keyring": str(self.keyring),
            "signatures": "require",
            "certificate": f"../{host}.cert",
            "authorities": "../authorities.txt",
            "strong": ["locks/"],
            "voter": host in self.voters,
            "store": host is not self.hosts[-1],
        }
        host.write("settings", toml(settings | self.changed.get(host, {})))

    def issue(self, host: Host, lifetime: str = "365d") -> None:
        command = ["tidings", "authority", "issue", host, *ROLES, f"--ttl={lifetime}"]
        call(command, capture_output=True)

    def leader(self) -> Host:
        name = self.n1.ask_agent("/v1/tidings/consensus")["leader"]
        return next(host for host in self.voters if host.name == name)

    def firing(self) -> set[tuple[str, str]]:
        """The alerts, each with its problem."""
        found = [it["metric"] for it in self.prometheus.query('ALERTS{alertstate="firing"}')]
        return {(it["alertname"], it.get("problem", "")) for it in found}

    def whatever_is_open(self) -> list[str]:
        """Problems and alarms of any agent, and alerts."""
        self.require_running()
        found = [f"Prometheus: {alert}" for alert in self.firing()]
        for host in self.running:
            if not (shown := host.ask_agent("/v1/tidings/overview")):
                found.append(f"{host} does not answer")
                continue
            found += [f"{host}: {it}" for it in shown["alarms"] if it["open"]]
            if shown["verdict"]["level"] != "ok" or shown["verdict"]["problems"]:
                found.append(f"{host}: {shown['verdict']}")
        return found

    def check_as_a_client(self) -> None:
        """Does not trust the verdict: each kind of key has kept its value, and takes a new one at
        all its owners."""
        for key in [*KEYS, "/v1/kv/locks/witness", "/v1/kv/witness"]:
            if self.acknowledged:
                value = send(self.n1, "GET", key if key in KEYS else f"{key}?raw")
                require(value == str(self.acknowledged), f"{key} has become {value}")
            send(self.n1, "PUT", f"{key}?w=3" if key in KEYS else key, str(self.acknowledged + 1))
        self.acknowledged += 1
        for host in self.running:
            send(host, "PUT", f"/v1/kv/hosts/{host}", "writes")


def send(host: Host, method: str, path: str, body: object = None) -> str:
    with network_of(host.pid):
        status, text = request(HTTP, method, path, body)
    require(status == 200, f"{host}: {method} {path}: {status} {text}")
    return str(text)


def problems_of(host: Host) -> dict[str, Any]:
    verdict = host.ask_agent("/v1/tidings/verdict") or {"problems": []}
    return {problem["name"]: problem for problem in verdict["problems"]}


def relay(host: Host) -> str:
    """Returns an address at which Prometheus reaches the agent, also while its host is cut off."""

    class Relay(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            # If the agent does not answer, the connection closes and the scrape fails.
            with suppress(OSError, HTTPException):
                with network_of(host.pid):
                    status, text = request(HTTP, "GET", self.path)
                self.send_response_only(status)
                self.send_header("Content-Type", "text/plain; version=0.0.4")
                self.end_headers()
                self.wfile.write(text.encode())

    server = ThreadingHTTPServer(("127.0.0.1", 0), Relay)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"127.0.0.1:{server.server_port}"
