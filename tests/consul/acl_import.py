"""Imports the ACLs of a real Consul, both over HTTPS, and tries each secret at both systems."""

import json
import os
import subprocess
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from tests.harness import Agent, Process, free_port, real_consul, request, require, wait
from tests.harness.access import make_certificates, presenting

MASTER = "a-master-secret-that-is-no-uuid"
ANONYMOUS = "00000000-0000-0000-0000-000000000002"
POLICIES = {
    "app": 'key_prefix "app/" { policy = "write" }\nkey "app/private" { policy = "deny" }',
    "public": '{"key_prefix": {"public/": {"policy": "list"}}}',
    "mesh": 'service "web" { policy = "write" intentions = "read" }\nquery "" { policy = "read" }',
    "auditor": 'acl = "read"',
    "misspelt": 'key_prefx "app/" { policy = "deny" }',
}
TRIALS: list[tuple[str, str, object]] = [
    ("PUT", "kv/app/a", "1"),
    ("GET", "kv/app/private", None),
    ("GET", "kv/public/a", None),
    ("PUT", "agent/service/register", {"Name": "web"}),
    ("GET", "acl/roles", None),
]


class Move:
    def __init__(self) -> None:
        files = make_certificates(Path.cwd())
        os.environ["CONSUL_CACERT"] = files["tls_ca_file"]
        ports = {it: free_port() for it in ["http", "https", "serf_lan", "serf_wan", "server"]}
        settings = {
            "server": True,
            "bootstrap": True,
            "bind_addr": "127.0.0.1",
            "ports": {**ports, "dns": -1},
            "acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": MASTER}},
            **{name.removeprefix("tls_"): path for name, path in files.items()},
        }
        self.process = Process("consul", real_consul.command(Path.cwd(), settings))
        self.consul, self.source = f"127.0.0.1:{ports['http']}", f"127.0.0.1:{ports['https']}"
        self.target = f"127.0.0.1:{free_port()}"
        flags = [f"--{name.replace('_', '-')}={path}" for name, path in files.items()]
        flags += ["--voter", f"--https={self.target}", "--acl-default-policy"]
        # Under `deny`, nobody could found the log that the bootstrap needs.
        self.agent = Agent("a", flags=[*flags, "allow"]).start()
        wait("the log is founded", lambda: self.agent.attempt("consensus init a").returncode == 0)
        command = [str(real_consul.install()), "acl", "bootstrap"]
        printed = subprocess.check_output([*command, f"-http-addr=https://{self.target}"])
        os.environ["TIDINGS_TOKEN"] = printed.decode().split("SecretID:")[1].split()[0]
        self.agent.kill()
        self.agent.flags = [*flags, "deny"]
        self.agent.start()
        wait("Consul has its ACLs", lambda: "Created ACL anonymous" in self.process.log.read_text())

    def change(self, method: str, path: str, **body: object) -> Any:
        status, text = request(self.consul, method, f"/v1/acl/{path}", body, presenting(MASTER))
        require(status == 200, f"Consul: {method} {path}: {status} {text}")
        return json.loads(text)

    def run(self, code: int, *expected: str, secret: str = MASTER) -> str:
        os.environ["CONSUL_HTTP_TOKEN"] = secret
        ends = f"--from https://{self.source} --http-addr https://{self.target}"
        done = self.agent.attempt(f"acl import {ends}")
        printed = done.stdout + done.stderr
        is_right = done.returncode == code and all(it in printed for it in expected)
        require(is_right, f"expected exit {code} and {expected}: {done.returncode}\n{printed}")
        return printed

    def compare(self, secrets: list[str]) -> None:
        for secret in secrets:
            theirs, ours = answers(self.consul, secret), answers(self.agent.http, secret)
            require(theirs == ours, f"the secret {secret!r} gets {theirs} there and {ours} here")


def answers(address: str, secret: str) -> list[int]:
    header = presenting(secret)
    return [request(address, verb, f"/v1/{path}", body, header)[0] for verb, path, body in TRIALS]


def links(*names: str) -> list[dict[str, str]]:
    return [{"Name": name} for name in names]


def import_templated_policies(agent: Agent) -> None:
    """Consul 1.7.3 has none, so a stand-in gives the answers of a current one."""
    template = {"TemplateName": "builtin/service", "TemplateVariables": {"name": "web"}}
    accessor, secret = str(uuid.uuid4()), str(uuid.uuid4())
    token = {"AccessorID": accessor, "SecretID": secret, "Description": "", "Local": False}
    token["TemplatedPolicies"] = [{"TemplateID": ANONYMOUS[:-1] + "3", **template}]
    known = {"catalog/datacenters": ["dc1"], "acl/tokens": [token], f"acl/token/{accessor}": token}

    class StandIn(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(known.get(self.path.removeprefix("/v1/"), [])).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), StandIn) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        for counts in ["1 created, 0 updated, 0 unchanged", "0 created, 0 updated, 1 unchanged"]:
            printed = agent.run(f"acl import --from http://127.0.0.1:{server.server_port}")
            require(f"tokens: {counts}" in printed, f"expected {counts}: {printed}")
        server.shutdown()

    found = answers(agent.http, secret)
    require(found == [403, 403, 403, 200, 403], f"the token with a template gets {found}")
    printed = agent.run(f"acl token read {accessor}")
    require("template builtin/service web" in printed, printed)


def main() -> None:
    move = Move()
    ids = {it: move.change("PUT", "policy", Name=it, Rules=POLICIES[it])["ID"] for it in POLICIES}
    move.change("PUT", "policy", Name="elsewhere", Rules=POLICIES["app"], Datacenters=["dc2"])
    move.change("PUT", "role", Name="staff", Policies=links("public", "mesh", "app"))
    move.change("PUT", "role", Name="guests", Policies=links("misspelt"))
    move.change("PUT", f"token/{ANONYMOUS}", Policies=links("public"))
    auditor, staff, web, guest = tokens = [
        move.change("PUT", "token", Policies=links("auditor", "elsewhere")),
        move.change("PUT", "token", Roles=links("staff"), ExpirationTTL="1h", Local=True),
        move.change("PUT", "token", ServiceIdentities=[{"ServiceName": "web"}]),
        move.change("PUT", "token", Policies=links("app"), Roles=links("guests")),
    ]
    secrets = [MASTER, *(token["SecretID"] for token in tokens)]
    legacy = move.change("PUT", "create", Name="old", Rules='key "" { policy = "read" }')["ID"]
    wait("Consul lists it", lambda: all(it["AccessorID"] for it in move.change("GET", "tokens")))

    printed = move.run(
        1,
        "not imported: policy misspelt",
        "not imported: role guests: it needs the policy misspelt",
        f"not imported: token {guest['AccessorID']}: it needs the role guests",
        "legacy tokens are not supported",
        "tokens: 4 created, 1 updated, 0 unchanged, 2 not imported",
    )
    printed += move.agent.process.log.read_text()
    require(not any(it in printed for it in [*secrets, legacy]), "a secret was printed or logged")
    move.compare(["", *secrets[:-1]])
    copy = json.loads(move.agent.run(f"acl token read {staff['AccessorID']} --json"))
    require(copy["Roles"] == staff["Roles"] and "ExpirationTime" in copy, f"{staff} is now {copy}")

    move.change("PUT", f"destroy/{legacy}")
    rules = POLICIES["misspelt"].replace("prefx", "prefix")
    move.change("PUT", f"policy/{ids['misspelt']}", Name="corrected", Rules=rules)
    move.change("PUT", f"policy/{ids['public']}", Name="public", Rules="")
    move.run(0, "policies: 1 created, 1 updated", "roles: 1 created", "tokens: 1 created")
    move.compare(["", *secrets])
    move.run(0, *(f"{it}: 0 created, 0 updated" for it in ["policies", "roles", "tokens"]))

    move.run(1, "secret is hidden", secret=auditor["SecretID"])
    move.change("DELETE", f"token/{web['AccessorID']}")
    move.run(0, f"token {web['AccessorID']} is not in Consul")
    move.change("PUT", "token", **{**web, "SecretID": str(uuid.uuid4())})
    move.run(1, f"not imported: token {web['AccessorID']}")
    move.target = move.source
    move.run(1, "expected an agent of Tidings")
    import_templated_policies(move.agent)
    move.agent.kill()
    move.process.stop()
    print("Imported tokens have the rights that they have in Consul")


if __name__ == "__main__":
    main()
