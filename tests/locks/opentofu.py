"""OpenTofu keeps a large state, and its lock, while the leader of the voters is killed."""

import json
import os
import random
import signal
import time

from tests.harness import Host, Process, require, wait_long

from .cluster import Cluster
from .guide import Guide

FOLDER, STATE = "/etc/infrastructure", "/v1/kv/tofu/production"
TOFU = f"tofu -chdir={FOLDER}"
STATE_BYTES = 2_000_000
# Longer than OpenTofu's session of 15 s can last without a renewal.
SESSION_SECONDS = 35
# It needs no provider from a registry. An apply waits in the provisioner for the file `go`.
RESOURCE = """
resource "terraform_data" "large" {
  triggers_replace = sensitive(file("payload"))
  provisioner "local-exec" {
    command = "touch waiting; until rm go 2> /dev/null; do sleep 0.2; done; rm waiting"
  }
}
"""


class OpenTofu:
    guide = Guide("opentofu")

    def __init__(self) -> None:
        self.cluster = Cluster(self.guide.settings())
        self.hosts = self.cluster.users
        self.guide.create_token(self.hosts[0])
        os.environ["CONSUL_HTTP_TOKEN"] = self.guide.secret
        for host in self.hosts:
            host.write(f"{FOLDER}/backend.tf", self.guide.file(f"{FOLDER}/backend.tf", host))
            host.write(f"{FOLDER}/main.tf", RESOURCE)
            self.guide.run("init", host)

    def begin_apply(self, host: Host, seed: int) -> Process:
        """Returns when the run holds the lock, and is about to create a new resource."""
        self.payload = random.Random(seed).randbytes(STATE_BYTES // 2).hex()
        for each in self.hosts:
            each.write(f"{FOLDER}/payload", self.payload)
        apply = host.start("tofu", [*TOFU.split(), "apply", "-auto-approve", "-no-color"])
        waiting = host.directory / FOLDER.removeprefix("/") / "waiting"
        wait_long("the apply begins", lambda: waiting.exists() or apply.process.poll() is not None)
        require(waiting.exists(), f"the apply has ended: {apply.log.read_text()[-2000:]}")
        return apply

    def finish_apply(self, host: Host, apply: Process) -> None:
        host.write(f"{FOLDER}/go", "")
        wait_long("the apply ends", lambda: apply.process.poll() is not None)
        require(apply.process.returncode == 0, f"the apply: {apply.log.read_text()[-2000:]}")

    def holder(self) -> str | None:
        """The session that holds the lock."""
        entries = self.hosts[0].ask_agent(f"{STATE}/.lock") or [{}]
        session: str | None = entries[0].get("Session")
        return session

    def check_state(self, host: Host) -> None:
        """Another host reads the whole state, and has nothing to change. No old part is left."""
        host.run(f"{TOFU} state pull > pulled.json")
        (resource,) = json.loads((host.directory / "pulled.json").read_text())["resources"]
        stored = resource["instances"][0]["attributes"]["triggers_replace"]["value"]
        require(stored == self.payload, f"{host} reads another state than the last one")
        host.run(f"{TOFU} plan -detailed-exitcode")
        parts = host.ask_agent(f"{STATE}/tfstate.?keys")
        require(len(parts) == 4, f"expected the four parts of one state: {parts}")

    def kill_the_leader(self, rival: Host) -> None:
        session, end = self.holder(), time.monotonic() + SESSION_SECONDS
        require(session, "the apply holds no lock")
        self.cluster.kill([self.cluster.leader()])
        printed = ""
        while time.monotonic() < end:
            succeeded, printed = rival.attempt(f"{TOFU} plan -no-color")
            require(not succeeded, f"{rival} has got the lock during the apply")
            time.sleep(2)
        require(f"{session}" in printed, f"the refusal does not name the holder: {printed}")
        require(self.holder() == session, f"the holder was {session}, now {self.holder()}")


def run() -> None:
    tofu = OpenTofu()
    a, b, c = tofu.hosts
    tofu.finish_apply(a, tofu.begin_apply(a, seed=1))
    tofu.check_state(b)
    print(f"OpenTofu: saves a state of {STATE_BYTES} bytes as its guide says", flush=True)
    apply = tofu.begin_apply(a, seed=2)
    tofu.kill_the_leader(rival=b)
    tofu.finish_apply(a, apply)
    tofu.check_state(c)
    print("OpenTofu: keeps its lock and saves its state after the leader was killed", flush=True)
    tofu.begin_apply(b, seed=3).stop(signal.SIGKILL)
    wait_long("the lock of a killed run ends", lambda: c.attempt(f"{TOFU} plan")[0], pause=3)
    tofu.finish_apply(c, tofu.begin_apply(c, seed=3))
    tofu.check_state(a)
    print("OpenTofu: takes over the lock of a killed run", flush=True)
