"""Gives the same `watches` to a real Consul and, through `tidings validate`, to Tidings.

After each change, their scripts must have read the same bytes, apart from IDs and indexes.
"""

import json
import re
import subprocess
import threading
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.harness import TIDINGS, Agent, Process, free_port, real_consul, request, require, wait

WATCHES: dict[str, dict[str, object]] = {
    "key": {"type": "key", "key": "/app/a b"},
    "lock": {"type": "key", "key": "locks/x"},
    "prefix": {"type": "keyprefix", "prefix": "app/", "token": "unused"},
    "services": {"type": "services"},
    "nodes": {"type": "nodes", "stale": True},
    "web": {"type": "service", "service": "web"},
    "passing": {"type": "service", "service": "web", "tag": ["v2"], "passingonly": True},
    "checks": {"type": "checks", "service": "web"},
    "critical": {"type": "checks", "state": "critical"},
    "events": {"type": "event"},
    "deploys": {"type": "event", "name": "deploy"},
}
WEB = {"Name": "web", "Tags": ["v2"], "Port": 80, "Check": {"TTL": "1h"}}
SECOND = {"ID": "web2", "Name": "web", "Address": "127.0.0.2", "Meta": {"b": "<", "a": "ü"}}
# Each request, with the watches that it wakes.
STEPS: list[tuple[str, object, str]] = [
    ("PUT kv/app/a%20b?flags=7", "green", "key prefix hook"),
    ("PUT kv/app/%3C%26", "", "prefix hook"),
    ("DELETE kv/app/a%20b", None, "key prefix hook"),
    ("DELETE kv/app/?recurse", None, "prefix hook"),
    ("PUT kv/locks/x?acquire=SESSION", "mine", "lock"),
    ("PUT kv/locks/x?release=SESSION", "", "lock"),
    ("PUT agent/service/register", WEB, "services web checks critical"),
    ("PUT agent/check/pass/service:web?note=fine", None, "web passing checks critical"),
    ("PUT agent/service/register", SECOND, "web"),
    ("PUT agent/service/deregister/web", None, "services web passing checks"),
    ("PUT catalog/register", {"Node": "outside", "Address": "127.0.0.3"}, "nodes"),
    ("PUT event/fire/deploy", "v1", "events deploys"),
    ("PUT event/fire/other", None, "events"),
    ("PUT event/fire/deploy", "v2", "events deploys"),
]
SYSTEMS = ["consul", "tidings"]


class Hook(BaseHTTPRequestHandler):
    """Records a request as the scripts record their input."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        with Path(self.path.strip("/"), "hook").open("a") as file:
            file.write(f"{self.headers['X-Consul-Index']} {self.headers['Content-Type']} {body}")
        self.send_response(204)
        self.end_headers()

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """Only errors are printed."""


def watches(system: str, hook: int) -> list[dict[str, object]]:
    folder = Path(system).resolve()
    folder.mkdir()
    script = '{ printf "%s " "$CONSUL_INDEX"; cat; } >> "$0"'
    scripts = [{**it, "args": ["sh", "-c", script, f"{folder}/{n}"]} for n, it in WATCHES.items()]
    config = {"path": f"http://127.0.0.1:{hook}/{system}"}
    return [*scripts, {**WATCHES["prefix"], "handler_type": "http", "http_handler_config": config}]


def start_consul(hook: int) -> str:
    ports = {name: free_port() for name in ["http", "dns", "server", "serf_lan", "serf_wan"]}
    node = {"node_name": "n", "node_meta": {"rack": "r"}, "bind_addr": "127.0.0.1", "ports": ports}
    settings = {**node, "server": True, "bootstrap": True, "watches": watches("consul", hook)}
    Process("watches-consul", real_consul.command(Path("consul").resolve(), settings))
    return f"127.0.0.1:{ports['http']}"


def start_tidings(hook: int) -> str:
    Path("watches.json").write_text(json.dumps({"watches": watches("tidings", hook)}))
    translated = subprocess.check_output([TIDINGS, "validate", "watches.json"], text=True)
    Path("agent.toml").write_text(re.sub("(?m)^keyring = .*", "", translated))
    agent = Agent("n", flags=["--voter"], config="agent.toml", strong="locks/", tag="rack=r")
    agent.start().run("consensus init n")
    return agent.http


def inputs(system: str, watch: str) -> list[str]:
    file = Path(system, watch)
    text = file.read_text() if file.exists() else ""
    text = re.sub(r'(?m)(^|(?:CreateIndex|ModifyIndex|LTime)":)[1-9]\d*', r"\1N", text)
    text = re.sub(r'"[0-9a-f-]{36}"', '"UUID"', text)
    # These are "No servers" and "No segments" in docs/reference/consul.md.
    return re.sub(r'"consul":\[\],?|"consul-network-segment":"",?', "", text).split("\n")[:-1]


def agree(watch: str, runs_before: int) -> bool:
    theirs, ours = (inputs(system, watch) for system in SYSTEMS)
    return len(theirs) > runs_before and theirs[-1:] == ours[-1:]


def shown(watch: str) -> str:
    return "\n".join([f"{watch} agrees", *(f"{it}: {inputs(it, watch)[-3:]}" for it in SYSTEMS)])


def main() -> None:
    hook = ThreadingHTTPServer(("127.0.0.1", 0), Hook)
    threading.Thread(target=hook.serve_forever, daemon=True).start()
    agents = [start_consul(hook.server_port), start_tidings(hook.server_port)]
    for watch in [*WATCHES, "hook"]:
        wait(partial(shown, watch), partial(agree, watch, 0), seconds=60)
    sessions = [json.loads(request(it, "PUT", "/v1/session/create")[1])["ID"] for it in agents]
    for line, body, woken in STEPS:
        before = {watch: len(inputs("consul", watch)) for watch in woken.split()}
        for agent, session in zip(agents, sessions, strict=True):
            method, path = line.replace("SESSION", session).split()
            status, text = request(agent, method, f"/v1/{path}", body)
            require(status == 200, f"{line}: {status} {text}")
        for watch, runs in before.items():
            wait(partial(shown, watch), partial(agree, watch, runs))
    # Consul changes its catalog in several steps, so only these have a fixed number of runs.
    for watch in ["key", "lock", "prefix", "hook", "events", "deploys"]:
        require(inputs("consul", watch) == inputs("tidings", watch), shown(watch))
    print(f"{len(WATCHES) + 1} watches got the same input as from Consul {real_consul.VERSION}")


if __name__ == "__main__":
    main()
