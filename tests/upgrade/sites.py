"""An agent of the previous release keeps working in a site with a gateway and a prepared query."""

import json
import re
from pathlib import Path

from tests.harness import TIDINGS, Agent, Cluster, require, toml, wait
from tests.harness.sites import add_gateways

QUERY = {"Name": "db", "Service": {"Service": "db", "Failover": {"Datacenters": ["west"]}}}


def offer(agent: Agent, service: str) -> None:
    agent.put("/v1/agent/service/register", {"Name": service, "Port": 80})


def finds(agent: Agent, path: str, node: str) -> None:
    def is_found() -> bool:
        status, text = agent.get(path)
        answer = json.loads(text) if status == 200 else []
        instances = answer["Nodes"] if isinstance(answer, dict) else answer
        return [f"{it['Node']['Node']}.{it['Node']['Datacenter']}" for it in instances] == [node]

    wait(lambda: f"{agent.name} finds {node} at {path}: {agent.get(path)}", is_found)


def check_sites(previous: Path | str, unreadable: set[str], damage: str) -> None:
    def older_works(step: str) -> None:
        offer(older, f"older-{step}")
        finds(remote, f"/v1/health/service/older-{step}?dc=east&passing", "older.east")
        offer(gateway, f"newer-{step}")
        finds(older, f"/v1/health/service/newer-{step}?passing", "gateway.east")
        finds(older, "/v1/health/service/db?dc=west&passing", "gateway.west")
        finds(older, "/v1/query/db/execute", "gateway.west")
        for agent in [older, gateway]:
            agent.run("status --wait --timeout 60s")  # until the fingerprints are equal
            drops = unreadable & set(agent.ask("GET", "/v1/tidings/status")["drops"])
            alarm = re.search(damage, agent.process.log.read_text())
            require(not drops and not alarm, f"{step}: {agent.name} reports {drops or alarm}")
        older.put("/v1/kv/barrier", step)  # acknowledged once all earlier changes are on its disk

    with Cluster() as east, Cluster() as west:
        Path("east.toml").write_text(toml({"datacenter": "east"}))
        older = east.add("older", "--config", "east.toml", binary=previous)
        gateway, remote = add_gateways(east=east, west=west)
        offer(remote, "db")
        gateway.ask("POST", "/v1/query", QUERY)
        finds(gateway, "/v1/query/db/execute", "gateway.west")
        older_works("stored")
        older.kill()
        older.join = gateway
        older.start()
        older_works("restarted")
        older.stop()
        older.binary = TIDINGS
        older.start()
        finds(older, "/v1/query/db/execute", "gateway.west")
    print("ok sites: an older agent works beside a gateway and a prepared query", flush=True)
