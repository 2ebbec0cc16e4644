"""Signed services and tokens change at agents of both releases, and open from their disks."""

import json
import re
import subprocess
import uuid
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

from tests.harness import TIDINGS, Agent, Cluster, call, request, require, toml, wait
from tests.harness.access import management_file, presenting

MANAGEMENT = str(uuid.uuid4())
ROLES = {"a": "--role administrator", "b": "--role administrator", "c": ""}
# With these, an agent's services do not fit into a datagram.
TAGS = [f"{number:x<200}" for number in range(10)]
PORTS = [
    {"Name": "http", "Port": 80, "Default": True},
    {"Name": "grpc", "Port": 9090, "Default": False},
]
TEMPLATED = {"TemplatedPolicies": [{"TemplateName": "builtin/dns"}]}


def ask(agent: Agent, method: str, path: str, body: object = None) -> Any:
    status, text = request(agent.http, method, path, body, presenting(MANAGEMENT))
    require(status == 200, f"{agent.name}: {method} {path}: {status} {text}")
    return json.loads(text or "null")


class Records:
    """What the agents have acknowledged."""

    def __init__(self) -> None:
        self.health: dict[str, str] = {}
        self.tokens: dict[str, str] = {}  # the accessor of each author's latest one
        self.external: dict[str, int] = {}
        self.step = 0
        self.created: dict[str, int] = {}  # the index that its author shows

    def register(self, author: Agent, instance: str, tags: list[str]) -> None:
        check = {"TTL": "1h", "Status": "passing"}
        definition = {"Name": "web", "ID": instance, "Tags": tags, "Check": check, "Ports": PORTS}
        ask(author, "PUT", "/v1/agent/service/register", definition)
        wait(f"{author.name} shows {instance}", lambda: instance in instances(author))
        self.created[instance] = instances(author)[instance]["CreateIndex"]
        self.health[instance] = "passing"

    def change(self, author: Agent) -> None:
        """Adds, alters and deletes records."""
        self.register(author, f"{author.name}-new-{self.step}", [])
        ask(author, "PUT", f"/v1/agent/check/fail/service:{author.name}-new-{self.step}")
        self.health[f"{author.name}-new-{self.step}"] = "critical"
        if self.health.pop(earlier := f"{author.name}-new-{self.step - 1}", None):
            ask(author, "PUT", f"/v1/agent/service/deregister/{earlier}")

        if accessor := self.tokens.get(author.name):
            ask(author, "DELETE", f"/v1/acl/token/{accessor}")
        token = ask(author, "PUT", "/v1/acl/token", {"Description": "client"})
        self.tokens[author.name] = token["AccessorID"]

        service = {"Service": "db", "Port": self.step, "Ports": PORTS}
        node = {"Node": f"db-{author.name}", "Address": "127.0.0.1", "Service": service}
        ask(author, "PUT", "/v1/catalog/register", node)
        self.external[f"db-{author.name}"] = self.step

    def expect_at(self, agent: Agent) -> None:
        expected = (self.health, set(self.tokens.values()), self.external)
        wait(
            lambda: f"step {self.step}: {agent.name} has {shown(agent)}, not {expected}",
            lambda: shown(agent) == expected,
        )

        for name, instance in instances(agent).items():
            found = (instance["CreateIndex"], instance["ServicePort"], instance.get("ServicePorts"))
            require(found == (self.created[name], 80, PORTS), f"{agent.name} has {instance}")

    def expect_stored_at(self, agent: Agent) -> None:
        """An agent that is alone leaves the services of others out of its lookups."""
        _, tokens, external = shown(agent)
        require(tokens == set(self.tokens.values()), f"{agent.name} has the tokens {tokens}")
        require(external == self.external, f"{agent.name} has the external services {external}")

        def has_all_instances() -> bool:
            keys = ask(agent, "GET", "/v1/tidings/kv/.services/?keys")
            found = {name for name in self.health for key in keys if key.endswith(name)}
            return len(keys) == len(found) == len(self.health)

        wait(f"{agent.name} has the services of all from its disk", has_all_instances)


def instances(agent: Agent) -> Mapping[str, Any]:
    return {entry["ServiceID"]: entry for entry in ask(agent, "GET", "/v1/catalog/service/web")}


def status_of(agent: Agent, secret: str) -> int:
    return int(request(agent.http, "GET", "/v1/acl/token/self", None, presenting(secret))[0])


def shown(agent: Agent) -> tuple[Mapping[str, str], set[str], Mapping[str, int]]:
    checks = ask(agent, "GET", "/v1/health/checks/web")
    tokens = ask(agent, "GET", "/v1/acl/tokens")
    external = ask(agent, "GET", "/v1/catalog/service/db")
    return (
        {check["ServiceID"]: check["Status"] for check in checks},
        {token["AccessorID"] for token in tokens if token["Description"] == "client"},
        {instance["Node"]: instance["ServicePort"] for instance in external},
    )


def write_files(folder: Path, previous: Path | str) -> None:
    folder.mkdir()
    issues = [f"authority issue {name} --service web {roles}" for name, roles in ROLES.items()]
    for words in ["keyring add keyring", "authority init", *issues]:
        call([previous, *words.split()], cwd=folder, stdout=subprocess.DEVNULL)

    for name in ROLES:
        settings = {
            "signatures": "require",
            "keyring": f"{folder}/keyring",
            "certificate": f"{folder}/{name}.cert",
            "authorities": f"{folder}/authorities.txt",
            "acl_default_policy": "allow",
            "http_tokens": str(management_file(folder / "tokens", MANAGEMENT)),
        }
        (folder / f"{name}.toml").write_text(toml(settings))


def has_negotiated(agents: list[Agent]) -> bool:
    """Until then, a change would not travel in the format that the step is meant to try."""
    versions = [ask(agent, "GET", "/v1/tidings/status")["protocol"] for agent in agents]
    lowest = min(version["own"] for version in versions)
    return all(version["cluster"] == lowest for version in versions)


def check_documents(previous: Path | str, unreadable: set[str], damage: str) -> None:
    def change_everywhere() -> None:
        wait("all use the same protocol", partial(has_negotiated, agents))
        records.step += 1
        for agent in agents:
            records.change(agent)

        for agent in agents:
            records.expect_at(agent)
            agent.run("status --wait --timeout 60s")
            drops = unreadable & set(ask(agent, "GET", "/v1/tidings/status")["drops"])
            alarm = re.search(damage, agent.process.log.read_text())
            require(not drops and not alarm, f"{agent.name} reports {drops or alarm}")

    def restart(agent: Agent, binary: Path | str) -> None:
        agent.stop()
        agent.binary = binary
        agent.join = next(other for other in agents if other is not agent)
        agent.start()

    def replace(agent: Agent, binary: Path | str) -> None:
        restart(agent, binary)
        change_everywhere()

    def downgrade_with_a_template(agent: Agent) -> None:
        token, plain = [ask(ordinary, "PUT", "/v1/acl/token", body) for body in [TEMPLATED, {}]]
        secrets = [token["SecretID"], plain["SecretID"]]
        wait("both tokens work", lambda: [status_of(agent, it) for it in secrets] == [200, 200])

        restart(agent, previous)
        wait("both still work", lambda: [status_of(agent, it) for it in secrets] == [200, 200])
        ask(ordinary, "DELETE", f"/v1/acl/token/{token['AccessorID']}")
        change_everywhere()

    def open_alone(agent: Agent) -> None:
        """With this release, and while no peer can supply what the disk lacks."""
        agent.stop()  # a kill could lose the latest documents of others
        for member in agents:
            member.kill()

        agent.binary = TIDINGS
        agent.join = None
        records.expect_stored_at(agent.start())

    folder = Path("documents").resolve()
    write_files(folder, previous)
    records = Records()
    with Cluster() as cluster:
        for name in ROLES:
            agent = cluster.add(name, "--config", f"{folder}/{name}.toml", binary=previous)
            records.register(agent, f"{name}-large", TAGS)

        agents = list(cluster.agents.values())
        first, second, ordinary = agents
        change_everywhere()

        open_alone(first)
        second.start()
        ordinary.start()
        change_everywhere()

        replace(ordinary, TIDINGS)
        replace(second, TIDINGS)
        downgrade_with_a_template(second)
        open_alone(ordinary)
    print("ok documents: services and tokens change at both releases, and open", flush=True)
