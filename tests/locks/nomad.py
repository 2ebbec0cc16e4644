"""Three Nomad agents run a job with a service and a template."""

import re
from typing import Any

from tests.harness import Host, call, require, wait_long

from .cluster import Cluster
from .guide import Guide
from .probes import Probes

CONFIG, JOB = "/etc/nomad.d/nomad.hcl", "/etc/nomad-jobs/web.nomad.hcl"
# Nomad must ask neither for updates, nor a cloud's metadata service, nor Docker.
ISOLATION = """
disable_update_check = true
client {
  cpu_total_compute = 1000
  options = {
    "fingerprint.denylist" = "env_aws,env_azure,env_digitalocean,env_gce"
    "driver.allowlist"     = "raw_exec"
  }
}
"""


class Nomad:
    guide = Guide("nomad")

    def __init__(self) -> None:
        # Only in this namespace: Nomad would otherwise change the control groups of the machine.
        call(["umount", "--lazy", "/sys/fs/cgroup"])
        self.cluster = Cluster(self.guide.settings(), secure=False)
        self.hosts = self.cluster.users
        self.names = {host.name for host in self.hosts}
        for host in self.hosts:
            host.write(CONFIG, self.guide.file(CONFIG, host))
            host.write("/etc/nomad.d/isolation.hcl", ISOLATION)
        command = ["nomad", "agent", "-config=/etc/nomad.d"]
        self.agents = [host.start("nomad", command) for host in self.hosts]

    def ask(self, path: str) -> list[Any]:
        status, answer = self.hosts[0].ask("127.0.0.1:4646", "GET", f"/v1/{path}")
        return answer if status == 200 else []

    def tasks(self) -> dict[str, int]:
        """How often each running allocation has been restarted."""
        running = [it for it in self.ask("job/web/allocations") if it["ClientStatus"] == "running"]
        return {it["ID"]: it["TaskStates"]["server"]["Restarts"] for it in running}

    def wait_for_pages(self, greeting: str) -> None:
        def shows(host: Host) -> bool:
            page = host.ask("127.0.0.1:8080", "GET", "/page.json")[1] or {}
            return page.get("greeting") == greeting and set(page["nodes"].split()) == self.names

        wait_long(f"all pages show {greeting} and all nodes", lambda: all(map(shows, self.hosts)))

    def deploy(self, tag: str) -> None:
        """The command ends when the checks of all new instances pass in Tidings."""
        first = self.hosts[0]
        first.write(JOB, self.guide.file(JOB, first).replace('"v1"', f'"{tag}"'))
        first.run(self.guide.command("nomad job run")[0])
        wait_long(
            f"all find {tag}", lambda: all(h.finds("web", tag) == self.names for h in self.hosts)
        )

    def kill_the_leader(self) -> None:
        before = self.tasks()
        require(len(before) == len(self.hosts), f"the running tasks are {before}")
        hidden = Probes(self.hosts, lambda host: host.finds("web", "v1") != self.names)
        self.cluster.kill([self.cluster.leader()])
        put = "tidings kv put config/greeting again"
        wait_long(put, lambda: self.hosts[1].attempt(put)[0])
        self.wait_for_pages("again")
        hidden.stop()
        require(not hidden.periods, f"instances were hidden: {hidden.periods}")
        require(self.tasks() == before, f"tasks and restarts were {before}, now {self.tasks()}")

    def check_warnings(self) -> None:
        for host, agent in zip(self.hosts, self.agents, strict=True):
            warnings = re.findall(r".*\[WARN\].*consul.*", agent.log.read_text(), re.IGNORECASE)
            warnings += host.ask_agent("/v1/tidings/status")["warnings"]
            require(not warnings, f"warnings on {host}: {warnings}")


def run() -> None:
    nomad = Nomad()
    first = nomad.hosts[0]

    def ready() -> set[str]:
        return {node["Name"] for node in nomad.ask("nodes") if node["Status"] == "ready"}

    wait_long("Nomad's servers and clients find each other", lambda: ready() == nomad.names)
    nomad.guide.run("tidings kv put", first)
    nomad.deploy("v1")
    nomad.guide.run("tidings services", first)
    nomad.wait_for_pages("hello")
    print("Nomad: runs the job as its guide says", flush=True)
    nomad.kill_the_leader()
    print("Nomad: keeps its tasks and renders a new value after the leader was killed", flush=True)
    nomad.deploy("v2")
    nomad.wait_for_pages("again")
    nomad.check_warnings()
    first.run("nomad job stop web")
    wait_long("the service is gone", lambda: first.ask_agent("/v1/catalog/service/web") == [])
    print("Nomad: rolls out a second version, and removes the service with its job", flush=True)
