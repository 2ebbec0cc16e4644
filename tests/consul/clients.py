"""Runs unmodified clients of Consul against two agents, and checks what they see.

A service is registered at one agent, and every client reads from the other. Then its check fails
and recovers, its agent stops and returns, and its agent is killed: each time, all clients must
follow.
"""

import http.server
import json
import pathlib
import signal
import subprocess
import sys
import threading
import time

from tests.harness import PATIENCE, Agent, Process, free_port, peers, request, wait

HERE = pathlib.Path(__file__).parent


class Backend(http.server.BaseHTTPRequestHandler):
    """The service. It keeps responding while its check fails, so only routing can stop its traffic."""

    ill = False

    def do_GET(self):
        self.send_response(503 if Backend.ill and self.path == "/health" else 200)
        self.end_headers()
        self.wfile.write(b"hello")

    def log_message(self, *_):
        pass


class Watcher:
    """A client library that prints the ports of all healthy instances after each change."""

    def __init__(self, name, command, env, agent):
        host, port = agent.http.split(":")
        self.process = Process(name, command + [host, port, f"reporter-{name}"], env)

    def sees(self):
        """None if the client has not printed a list, for example because it broke."""
        line = self.process.last_line()
        return line != "[]" if line.startswith("[") else None


class Traefik:
    """Routes requests to the service, which it finds in the catalog; and to a route from keys."""

    def __init__(self, agent, refresh="refreshInterval=1s"):
        self.addr = f"127.0.0.1:{free_port()}"
        self.process = Process("traefik", [
            peers.path("traefik"), f"--entrypoints.web.address={self.addr}",
            f"--providers.consulcatalog.endpoint.address={agent.http}",
            *(f"--providers.consulcatalog.{option}" for option in refresh.split()),
            "--providers.consulcatalog.defaultRule=PathPrefix(`/{{ .Name }}`)",
            f"--providers.consul.endpoints={agent.http}",
        ])

    def answers(self, path):
        try:
            return request(self.addr, "GET", path) == (200, "hello")
        except OSError:
            return False

    def sees(self):
        return self.answers("/web")


class VictoriaMetrics:
    """Scrapes all instances that it discovers, as Prometheus does."""

    def __init__(self, agent):
        self.addr = f"127.0.0.1:{free_port()}"
        config = pathlib.Path("scrape.json")
        labels = [{"source_labels": ["__meta_consul_health"], "regex": "passing", "action": "keep"}]
        discovery = [{"server": agent.http, "services": ["web"]}]
        job = {"job_name": "web", "consul_sd_configs": discovery, "relabel_configs": labels}
        config.write_text(json.dumps({"scrape_configs": [job]}))  # JSON is YAML
        self.process = Process("victoria-metrics", [
            *peers.command("victoria-metrics"), f"-httpListenAddr={self.addr}", f"-promscrape.config={config}",
            "-storageDataPath=metrics", "-promscrape.consulSDCheckInterval=1s",
        ])

    def sees(self):
        try:
            status, body = request(self.addr, "GET", "/api/v1/targets")
        except OSError:
            return False
        return status == 200 and bool(json.loads(body)["data"]["activeTargets"])


class HAProxy:
    """Balances requests over the instances that SRV records name."""

    def __init__(self, agent):
        self.addr = f"127.0.0.1:{free_port()}"
        config = pathlib.Path("haproxy.cfg")
        config.write_text(f"""
defaults
    mode http
    timeout connect 1s
    timeout client 5s
    timeout server 5s
resolvers tidings
    nameserver local {agent.dns}
    accepted_payload_size 1232
    timeout resolve 500ms
    timeout retry 500ms
    hold valid 500ms
    hold obsolete 0s
    hold nx 0s
frontend web
    bind {self.addr}
    default_backend web
backend web
    server-template web 5 _web._tcp.service.consul resolvers tidings init-addr none
""")
        self.process = Process("haproxy", [*peers.command("haproxy"), "-db", "-f", config])

    def sees(self):
        try:
            return request(self.addr, "GET", "/") == (200, "hello")
        except OSError:
            return None


class Dig:
    """Asks for the SRV records each time."""

    def __init__(self, agent):
        self.server, self.port = agent.dns.split(":")

    def sees(self):
        command = [*peers.command("dig"), f"@{self.server}", "-p", self.port, "+short", "+time=2"]
        command += ["web.service.consul", "SRV"]
        found = subprocess.run(command, capture_output=True, text=True, timeout=20)
        return bool(found.stdout.strip()) if found.returncode == 0 else None


def main():
    backend = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Backend)
    threading.Thread(target=backend.serve_forever, daemon=True).start()
    port = backend.server_address[1]
    reader = Agent("reader").start()
    owner = Agent("owner", join=reader).start()
    clients = {
        "python-consul": Watcher("python-consul", [sys.executable, HERE / "watch.py"],
                                 {"PYTHONPATH": str(peers.folder("python-consul"))}, reader),
        "py-consul": Watcher("py-consul", [sys.executable, HERE / "watch.py"],
                             {"PYTHONPATH": str(peers.folder("py-consul"))}, reader),
        "npm consul": Watcher("npm", ["node", HERE / "watch.js"],
                              {"NODE_PATH": str(peers.folder("npm") / "node_modules")}, reader),
        "Traefik": Traefik(reader),
        "VictoriaMetrics": VictoriaMetrics(reader),
        "HAProxy": HAProxy(reader),
        "dig": Dig(reader),
    }

    def check_grpc():
        """The agent checks a real gRPC server: three services, of which one is healthy."""
        path = {"PYTHONPATH": str(peers.folder("grpcio-health-checking"))}
        server = Process("grpc", [sys.executable, HERE / "grpc_server.py"], path)
        wait("the gRPC server starts", server.last_line)
        for name, expected in [("web", True), ("db", False), ("unknown", False)]:
            target = f"127.0.0.1:{server.last_line()}/{name}"
            check = {"GRPC": target, "Interval": "200ms", "Status": "warning"}
            body = {"Name": f"grpc-{name}", "Check": check}
            assert request(owner.http, "PUT", "/v1/agent/service/register", body)[0] == 200
            status = "passing" if expected else "critical"
            def has_status(name=name, status=status):
                checks = json.loads(reader.get(f"/v1/health/checks/grpc-{name}")[1] or "[]")
                return [check["Status"] for check in checks] == [status]
            wait(f"the gRPC service {name} is {status}", has_status)
        server.stop()
        print("gRPC health checks work")

    def follow(event, expected):
        started = time.monotonic()
        missing = dict(clients)
        while missing:
            for name in [name for name, client in missing.items() if client.sees() == expected]:
                del missing[name]
                print(f"{event:28} {name:16} {time.monotonic() - started:6.2f} s", flush=True)
            if time.monotonic() - started > PATIENCE:
                names = ", ".join(missing)
                raise SystemExit(f"FAILED: {event}: after {PATIENCE} s, not seen by {names}")
            time.sleep(0.05)

    def ill(state):
        Backend.ill = state

    url = f"http://127.0.0.1:{port}/"
    check = {"HTTP": f"{url}health", "Interval": "200ms", "Timeout": "2s"}
    service = {"Name": "web", "Address": "127.0.0.1", "Port": port, "Check": check}
    assert request(owner.http, "PUT", "/v1/agent/service/register", service)[0] == 200
    check_grpc()
    follow("registered", True)
    ill(True)
    follow("its check fails", False)
    ill(False)
    follow("its check passes", True)
    owner.stop()
    follow("its agent stops", False)
    owner.start()
    follow("its agent returns", True)
    owner.stop(signal.SIGKILL)
    follow("its agent is killed", False)
    # Traefik reads keys with `?consistent`, which the lone survivor of two would refuse.
    owner.start()
    route = {"routers/r/entrypoints/0": "web", "routers/r/rule": "PathPrefix(`/keys`)",
             "routers/r/service": "s",
             "services/s/loadbalancer/servers/0/url": url}
    for key, value in route.items():
        assert request(reader.http, "PUT", f"/v1/kv/traefik/http/{key}", value)[0] == 200
    traefik = clients["Traefik"]
    took = wait("Traefik follows a route from keys", lambda: traefik.answers("/keys"))
    print(f"{'a route is written':28} {'Traefik':16} {took:6.2f} s")
    print("all clients followed every change")


if __name__ == "__main__":
    main()
