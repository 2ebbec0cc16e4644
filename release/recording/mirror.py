"""An agent that mirrors a stand-in for Consul, and has services with named ports from each source.

crates/agent/tests/agent/releases/mirror.rs expects what is written here.
"""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.harness import toml, wait

from .agent import running

PORTS = [{"Name": "http", "Port": 8080, "Default": True}, {"Name": "grpc", "Port": 9090}]
ANSWERS = {
    "/v1/agent/services": {
        "web-1": {"ID": "web-1", "Service": "web", "Tags": ["consul"], "Ports": PORTS},
        "db-1": {"ID": "db-1", "Service": "db", "Port": 5432, "Meta": {"role": "primary"}},
    },
    "/v1/agent/checks": {
        "service:web-1": {"ServiceID": "web-1", "Status": "passing", "Type": "http"},
        "service:db-1": {"ServiceID": "db-1", "Status": "critical", "Type": "tcp"},
    },
}


class Consul(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        answer = ANSWERS.get(self.path)
        body = json.dumps(answer).encode() if answer else b""
        self.send_response_only(200 if answer else 404)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def record(binary: str, folder: Path) -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), Consul) as consul:
        threading.Thread(target=consul.serve_forever, daemon=True).start()
        settings = folder / "a.toml"
        settings.write_text(toml({"mirror_consul": f"http://127.0.0.1:{consul.server_port}"}))

        with running(binary, folder / "a", "--config", str(settings)) as agent:
            wait("both are mirrored", lambda: len(agent.ask("GET", "/v1/agent/services")) == 2)
            agent.put("/v1/agent/service/register", {"Name": "api", "Ports": PORTS})
            external = {"Service": "billing", "Ports": PORTS}
            node = {"Node": "mainframe", "Address": "192.0.2.1", "Service": external}
            agent.put("/v1/catalog/register", node)

            # A clean stop would withdraw the instances, so the agent crashes once they are stored.
            agent.put("/v1/kv/barrier?durable", "stored")
        consul.shutdown()
    settings.unlink()
