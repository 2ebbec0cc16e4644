"""A cluster from `setup` that mirrors a real Consul with ACLs and TLS, as the guide describes."""

import shutil
import signal
from pathlib import Path
from typing import Any

from tests.guides import production
from tests.harness import CHECKOUT, Host, add_switches, real_consul, require, steps, wait_long
from tests.harness.access import make_certificates

CONSUL, TIDINGS_HTTP = "127.0.0.1:8500", "127.0.0.1:8510"
MANAGEMENT = "5e1f0c3a-0000-4000-8000-000000000001"
READ_ONLY = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'
# Consul's server runs on the operator's machine. Its port for gossip is a target for checks.
SERVER = "10.0.0.100"
OPEN_PORT = f"{SERVER}:8301"


class Consul:
    """The Consul agent of one host."""

    def __init__(self, host: Host, files: dict[str, str]) -> None:
        is_server = host.address == SERVER
        tokens = {"master": MANAGEMENT, "agent": MANAGEMENT}
        settings = {
            "server": is_server,
            "bootstrap": is_server,
            "bind_addr": host.address,
            "retry_join": [] if is_server else [SERVER],
            "retry_interval": "1s",
            "primary_datacenter": "dc1",
            "acl": {"enabled": True, "default_policy": "deny", "tokens": tokens},
            "ports": {"https": 8501},
            "verify_incoming_https": True,
            **{key.removeprefix("tls_"): path for key, path in files.items()},
        }
        self.host = host
        self.command = real_consul.command(host.directory, settings)
        self.process = host.start("consul", self.command)

    def wait_until_ready(self) -> None:
        def works() -> bool:
            return self.host.ask(CONSUL, "GET", "/v1/acl/policies", token=MANAGEMENT)[0] == 200

        wait_long(f"Consul works on {self.host}", works)

    def restart(self) -> None:
        self.process.stop(signal.SIGKILL)
        self.process = self.host.start("consul", self.command)
        self.wait_until_ready()

    def ask(self, method: str, path: str, body: object = None) -> Any:
        status, answer = self.host.ask(CONSUL, method, f"/v1/{path}", body, MANAGEMENT)
        require(status == 200, f"Consul on {self.host}: {method} {path} got {status}")
        return answer


class Mirrored:
    """`flags` go to `setup init`, and `settings` to the end of the guide's block."""

    def __init__(self, names: str, flags: str = "", settings: str = "") -> None:
        add_switches()
        addresses = {name: production.ADDRESSES[name] for name in names}
        self.hosts = production.make_hosts(addresses, production.mount_program("program"))
        self.operator = production.Operator()
        self.start_consul()

        # The stand-in waits for the agent at its port.
        script = Path("bin/systemctl")
        script.write_text(script.read_text().replace(CONSUL, TIDINGS_HTTP))
        for host in self.hosts.values():
            host.write("/etc/tidings/agent.toml", (CHECKOUT / "packaging/agent.toml").read_text())
            host.run(f"sh {CHECKOUT}/packaging/deb/postinst configure")

        pairs = " ".join(f"{name}={address}" for name, address in addresses.items())
        self.operator.type(f"tidings setup init cluster {pairs} {flags}")
        self.follow_guide(settings)
        for host in self.hosts.values():
            host.agent_address = TIDINGS_HTTP
            host.agent_token = self.operator.read("operator.token")

    def start_consul(self) -> None:
        """Leaves the files that the mirror needs on the operator's machine."""
        folder = self.operator.directory
        files = make_certificates(folder)
        for made, name in [("ca", "ca.pem"), ("cert", "client.pem"), ("key", "client.key")]:
            shutil.copy(folder / f"{made}.pem", folder / f"consul-{name}")

        self.server = Consul(self.operator, files)
        self.consuls = {name: Consul(host, files) for name, host in self.hosts.items()}
        for consul in [self.server, *self.consuls.values()]:
            consul.wait_until_ready()

        self.server.ask("PUT", "acl/policy", {"Name": "mirror", "Rules": READ_ONLY})
        token = self.server.ask("PUT", "acl/token", {"Policies": [{"Name": "mirror"}]})
        (folder / "consul.token").write_text(token["SecretID"] + "\n")

    def follow_guide(self, settings: str) -> None:
        operator = self.operator
        deploy = next(step[1] for step in operator.steps if step[1].startswith("deploy()"))
        operator.before += f"\n{deploy}"

        for _, first, second in steps("guides/beside-consul#with-a-cluster-from-setup"):
            if first == "cluster/setup.toml":
                operator.write(first, f"\n{second}{settings}", "a")
            else:
                operator.type(first)
