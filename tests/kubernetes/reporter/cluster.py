"""Agents with default timers, their Node objects, and the reporters of the manifests."""

import itertools
import json
import os
import secrets
import shutil
from pathlib import Path

from tests.harness import CHECKOUT, TIDINGS, Agent, Process, call, request, require, wait_long

from .apiserver import HOST, PORT, ApiServer, Object

PROCESSORS = ["amd64", "arm64"]  # those of a release
VOTERS = [f"tidings-voter-{at}" for at in range(3)]
TYPE = "TidingsAgentFailed"
READY = {"type": "Ready", "status": "True", "reason": "KubeletReady"}


class Cluster:
    def __init__(self, api: ApiServer, size: int) -> None:
        self.api, self.nodes = api, [f"node-{at}" for at in range(size)]
        self.agents: dict[str, Agent] = {}
        self.reporters: dict[str, Process] = {}
        # The last part of an agent's address. It is its group id too, by which `cut` knows it.
        self.hosts: dict[str, int] = {}
        self.unused = itertools.count(1)
        api.apply(CHECKOUT / "packaging/kubernetes/reporter")
        self.daemon, self.voter = (
            api.call("GET", f"/apis/apps/v1/namespaces/tidings/{it}")["spec"]["template"]["spec"]
            for it in ["daemonsets/tidings", "statefulsets/tidings-voter"]
        )
        self.sidecar = next(it for it in self.voter["containers"] if it["name"] == "reporter")
        self.secret = {f"{right}-token": secrets.token_hex(16) for right in ["read", "write"]}
        os.umask(0o077)
        Path("tokens").write_text("read {read-token}\nwrite {write-token}\n".format(**self.secret))
        call([TIDINGS, "keyring", "add", "keyring"], capture_output=True)
        call(["mount", "--no-mtab", "-t", "tmpfs", "tmpfs", "/var/run"])  # for the token
        self.token = self.project()
        for node, processor in zip(self.nodes, itertools.cycle(PROCESSORS)):
            self.add_node(node, {"kubernetes.io/os": "linux", "kubernetes.io/arch": processor})
        for name in VOTERS + self.nodes:
            self.start(name)
        wait_long("the agents know each other", lambda: all(map(self.sees_all, self.agents)))
        for voter in VOTERS:
            self.start_reporter(voter)
        for voter in VOTERS:
            self.wait_for_line(voter, f"listed the Nodes nodes={size}")

    def add_node(self, name: str, labels: Object) -> None:
        node = {"metadata": {"name": name, "labels": labels}, "status": {"conditions": [READY]}}
        self.api.call("POST", "/api/v1/nodes", node)

    def project(self) -> str:
        """Writes the sidecar's volume as a kubelet would, and returns the token."""
        (mount,) = self.sidecar["volumeMounts"]
        volume = next(it for it in self.voter["volumes"] if it["name"] == mount["name"])
        account, authority = volume["projected"]["sources"]
        wanted, (item,) = account["serviceAccountToken"], authority["configMap"]["items"]
        name = self.voter["serviceAccountName"]
        path = f"/api/v1/namespaces/tidings/serviceaccounts/{name}/token"
        spec = {"expirationSeconds": wanted["expirationSeconds"]}
        token: str = self.api.call("POST", path, {"spec": spec})["status"]["token"]
        Path(mount["mountPath"]).mkdir(parents=True)
        Path(mount["mountPath"], wanted["path"]).write_text(token)
        shutil.copy(self.api.certificate, Path(mount["mountPath"], item["path"]))
        return token

    def address(self, name: str) -> str:
        return f"127.0.1.{self.hosts[name]}"

    def start(self, name: str, moved: bool = True, seeds: list[str] = VOTERS) -> None:
        """An agent has no data directory, so each start has a new identity."""
        if moved:
            self.hosts[name] = next(self.unused)
        own = self.address(name)
        flags = [f"--bind={own}:7946", f"--http={own}:8500", "--dns=off"]
        flags += ["--keyring=keyring", "--http-tokens=tokens"]
        flags += [f"--join={self.address(it)}:7946" for it in seeds if it in self.hosts]
        if name in VOTERS:
            flags.append(f"--name={name}")
        else:
            arguments = self.daemon["containers"][0]["args"]
            flags += [it.replace("$(NODE_NAME)", name) for it in arguments if "NODE_NAME" in it]
        options = {"group": self.hosts[name]}
        self.agents[name] = Agent(name, flags=flags, bare=True, options=options).launch()

    def start_reporter(self, voter: str) -> None:
        env = {"KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": str(PORT)}
        env["TIDINGS_HTTP_ADDR"] = f"{self.address(voter)}:8500"  # a pod has 127.0.0.1 to itself
        for variable in self.sidecar["env"]:
            env[variable["name"]] = self.secret[variable["valueFrom"]["secretKeyRef"]["key"]]
        command = [TIDINGS, *self.sidecar["args"]]
        self.reporters[voter] = Process(f"reporter-{voter}", command, env)

    def kill(self, name: str) -> None:
        self.agents[name].kill()

    def cut(self, side: list[str], refusing: bool = False) -> None:
        """Separates these agents from the others. All still reach the API server."""
        groups = ", ".join(str(self.hosts[name]) for name in side)
        addresses = ", ".join(map(self.address, side))
        rules = f"""table ip cut {{
            chain sent {{
                type filter hook output priority 0
                meta skgid {{ {groups} }} meta mark set 1
            }}
            chain crossing {{
                {"meta l4proto tcp reject with tcp reset" if refusing else ""}
                drop
            }}
            chain received {{
                type filter hook input priority 0
                th dport 7946 ip daddr {{ {addresses} }} meta mark != 1 jump crossing
                th dport 7946 ip daddr != {{ {addresses} }} meta mark 1 jump crossing
            }}
        }}"""
        call(["nft", "-f", "-"], input=rules, text=True)

    def heal(self) -> None:
        call(["nft", "delete", "table", "ip", "cut"])

    def listed(self, observer: str, status: str) -> set[str]:
        headers = {"Authorization": f"Bearer {self.secret['read-token']}"}
        agent = f"{self.address(observer)}:8500"
        try:
            code, text = request(agent, "GET", "/v1/tidings/members", headers=headers)
        except OSError:
            return set()
        require(code == 200, f"the members of {observer}: {code} {text}")
        return {it["name"] for it in json.loads(text) if it["status"] == status}

    def sees_all(self, observer: str) -> bool:
        return self.listed(observer, "alive") == set(self.agents)

    def conditions(self, node: str) -> dict[str, Object]:
        status = self.api.call("GET", f"/api/v1/nodes/{node}")["status"]
        return {it["type"]: it for it in status["conditions"]}

    def expect(self, node: str, status: str, pause: float = 0.1) -> Object:
        def has_it() -> bool:
            return bool(self.conditions(node).get(TYPE, {}).get("status") == status)

        wait_long(f"{node} has {TYPE}={status}", has_it, pause)
        return self.conditions(node)[TYPE]

    def log(self, voter: str) -> str:
        return str(self.reporters[voter].log.read_text())

    def wait_for_line(self, voter: str, text: str) -> None:
        wait_long(f"the reporter of {voter} logs {text!r}", lambda: text in self.log(voter))
