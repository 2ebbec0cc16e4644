"""The overlay with TLS, ACLs and signatures, installed by the guide."""

import base64
import json
import socket
import ssl
import subprocess

from tests.harness import eventually, require

from . import backups
from .cluster import NODES
from .files import contents
from .store import Store
from .story import EVERYONE, VOTERS, Story

SECTION = "Install with TLS, ACLs and signatures"
USERS = "redis-users"
RULES = """
    key_prefix "locks/" { policy = "write" }
    session_prefix "" { policy = "write" }
    service "web" { policy = "write" }
"""


class SecureStory(Story):
    def play(self, events: list[str]) -> None:
        self.install()
        self.report("the agents have enrolled")
        self.check_secrets()
        self.check_workload()
        self.scrape()
        self.undo_a_delete(self.log_in())
        self.report("a backup has brought back a key of the store")
        self.replace([NODES[0]])
        self.check_verdict()
        self.report("a crashed pod has enrolled again under the name of its Node")
        for event in events:
            getattr(self, event)()
            self.check_verdict()
            self.check_store()
            self.report(event.replace("_", " "))

    def upgrade(self) -> None:
        with (self.guide.directory / "agent.toml").open("a") as settings:
            settings.write("# A change replaces all pods.\n")
        self.guide.run("kubectl apply -k .", {})
        self.cluster.roll_out(lambda: None)

    def install(self) -> None:
        for heading, block in [("Install", 0), ("Install", 1), (SECTION, 0), (SECTION, 1)]:
            self.guide.follow(heading, block)
        self.cluster.create(VOTERS)
        self.guide.follow(SECTION, 2)
        self.cluster.create(NODES)
        self.check_verdict()

    def at_voter(self, line: str, given: str = "") -> str:
        done = self.cluster.pods[VOTERS[0]].execute(["/tidings", *line.split()], given)
        require(done.returncode == 0, f"`{line}` failed: {done.stdout}{done.stderr}")
        return done.stdout.strip()

    def ask(self, to: tuple[str, int], token: str, request: str, body: str = "") -> tuple[int, str]:
        """Verifies the certificate for the name of the Service."""
        method, path = request.split()
        command = ["curl", "-sS", "--max-time", "30", "--write-out", "%{http_code}"]
        command += ["--cacert", str(self.guide.directory / "shared/ca.pem")]
        command += ["--connect-to", "::{}:{}".format(*to), "--request", method, "--data", body]
        command += ["--header", f"X-Consul-Token: {token}", f"https://tidings.tidings:8501{path}"]
        printed = subprocess.check_output(command, text=True)
        return int(printed[-3:]), printed[:-3].strip()

    def check_verdict(self) -> None:
        """The verdict would name a pod that lacks ACLs or rechecks, or cannot renew."""
        self.cluster.wait_until_ready(EVERYONE)

        def all_are_alive() -> None:
            verdict = json.loads(self.at_voter("status --json"))["verdict"]
            names = {it["name"] for it in verdict["problems"]}
            members = json.loads(self.at_voter("members --json"))
            alive = sorted(it["name"] for it in members if it["status"] == "alive")
            require(not names and alive == sorted(EVERYONE), f"{alive} are alive: {verdict}")

        eventually(all_are_alive)

    def check_secrets(self) -> None:
        pod, voters = self.cluster.pods[NODES[0]], self.guide.directory / "voters"
        files = contents(self.cluster.objects["Secret", "tidings"]).values()
        held = b"".join(files) + "".join(pod.env.values()).encode()
        for name in ["management-token", "nodes.issuer", "tls.key", f"{VOTERS[0]}.cert", USERS]:
            require((voters / name).read_bytes() not in held, f"each Node gets {name}")
        file = "--config=/etc/tidings/agent.toml"
        shown = pod.execute(["/tidings", "config", "show", "--json", file])
        require(shown.returncode == 0, f"the settings of an agent: {shown.stderr}")
        settings = {it["key"]: it["value"] for it in json.loads(shown.stdout)}
        require(settings["signatures"] == settings["acl_recheck"] == "require", f"{settings}")
        for pod in self.cluster.pods.values():
            with socket.socket() as plain:
                require(plain.connect_ex((pod.address, 8500)), f"{pod.name} has a plain port")
            with socket.socket() as plain:
                require(plain.connect_ex((pod.address, 6379)), f"{pod.name} has plain Redis")

    def check_workload(self) -> None:
        self.at_voter("acl policy create web --rules -", RULES)
        token = self.at_voter("acl token create --policy web")
        agent = self.cluster.endpoint("tidings", 8501, "TCP", NODES[1])

        def put(path: str, body: str = "") -> str:
            status, text = self.ask(agent, token, f"PUT /v1/{path}", body)
            require(status == 200, f"PUT {path}: {status} {text}")
            return text

        session = json.loads(eventually(lambda: put("session/create")))["ID"]
        require(eventually(lambda: put(f"kv/locks/a?acquire={session}")) == "true", "a lock")
        own = self.cluster.network.own
        put("agent/service/register", json.dumps({"Name": "web", "Address": own}))
        for secret, path in [("", "locks/a"), (token, "other")]:
            status, text = self.ask(agent, secret, f"GET /v1/kv/{path}")
            require(status == 403, f"the key {path} is open: {status} {text}")
        server = self.cluster.endpoint("tidings", 53, "UDP", NODES[2])
        found = eventually(lambda: self.cluster.network.look_up("web.service.consul", server))
        require(found == own, f"web is at {found}")

    def log_in(self) -> Store:
        authority = self.guide.directory / "shared/ca.pem"
        password = (self.guide.directory / "voters/app-password").read_text()
        tls = ["-p", "6380", "--tls", "--cacert", str(authority)]
        self.store = Store(self.cluster, [*tls, "--user", "app", "--pass", password])
        self.store.write()

        reply = Store(self.cluster, tls).ask("get", "app:0")
        require(reply.startswith("NOAUTH"), f"a client without a password got {reply}")

        # Unlike most libraries, valkey-cli does not compare the name with the certificate.
        context = ssl.create_default_context(cafile=authority)
        for name in ["tidings-store.tidings", "tidings-store.tidings.svc.cluster.local"]:
            with socket.create_connection((name, 6380)) as plain:
                context.wrap_socket(plain, server_hostname=name).close()
        return self.store

    def undo_a_delete(self, store: Store) -> None:
        name = backups.save(self.guide)
        require((backups.VOLUME / name / "acl.snapshot").exists(), "the backup has the ACLs")

        store.delete_all()
        backups.restore(self.guide, name)
        eventually(store.check_data)
        eventually(lambda: backups.check_audit_log(self.guide))

    def scrape(self) -> None:
        self.guide.run("kubectl apply -k kubernetes/secure/prometheus", {})
        (endpoint,) = self.cluster.objects["PodMonitor", "tidings"]["spec"]["podMetricsEndpoints"]
        tls = endpoint["tlsConfig"]
        token, ca = (
            base64.b64decode(self.cluster.objects["Secret", it["name"]]["data"][it["key"]]).decode()
            for it in [endpoint["authorization"]["credentials"], tls["ca"]["secret"]]
        )
        trusted = (self.guide.directory / "shared/ca.pem").read_text()
        expected = ("https", "tidings.tidings", trusted)
        require((endpoint["scheme"], tls["serverName"], ca) == expected, f"it scrapes {endpoint}")
        for pod in self.cluster.pods.values():
            to = pod.address, pod.port_number(endpoint["port"])
            status, text = self.ask(to, token, f"GET {endpoint['path']}")
            require(status == 200, f"the metrics of {pod.name}: {status} {text}")
