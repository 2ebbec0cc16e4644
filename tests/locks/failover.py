"""Shows that unmodified `consul lock`, Patroni and Vault survive faults, set up as in their guides.

Each run starts a cluster, and takes its clients through the faults together. The runs `nomad` and
`opentofu` take those programs through a killed leader.
"""

import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.harness import LOGS, Host, call, peers, require, wait_long
from tests.harness.isolation import OFFLINE
from tests.locks import nomad, opentofu
from tests.locks.client import Client
from tests.locks.cluster import Cluster
from tests.locks.consul_lock import ConsulLock, Semaphore
from tests.locks.patroni import Patroni, never_naming_a_primary
from tests.locks.vault import Vault

# The semaphore needs slower failure detection. Of the others, only Patroni does not depend on that.
RUNS: dict[str, list[type[Client]]] = {
    "patroni": [Patroni, Semaphore],
    "vault": [Vault, ConsulLock],
}
WITH_OWN_STEPS = {"nomad": (nomad.run, "nomad"), "opentofu": (opentofu.run, "tofu")}
# Longer than a session of Patroni or Vault lasts without a renewal.
SESSION_SECONDS = 22


class Run:
    def __init__(self, clients: list[Client]) -> None:
        self.clients, self.began = clients, time.monotonic()
        self.cluster = Cluster([block for client in clients for block in client.settings()])
        for client in clients:
            client.hosts = self.cluster.users
            client.guide.create_token(client.hosts[0])

    def each(self, step: Callable[[Client], object]) -> None:
        list(ThreadPoolExecutor().map(step, self.clients))

    def report(self, text: str) -> None:
        names = " and ".join(client.name for client in self.clients)
        print(f"{time.monotonic() - self.began:4.0f} s  {names}: {text}", flush=True)

    def work_on(self, hosts: list[Host], event: str) -> None:
        since = time.monotonic()

        def work() -> bool:
            for client in self.clients:
                client.check_exclusion()
            idle = [client.name for client in self.clients if not client.works(hosts, since)]
            (LOGS / "waiting.log").write_text(f"not yet at work {event}: {idle}\n")
            return not idle

        wait_long(f"the clients work {event}", work, pause=0.5)
        self.report(f"work {event}")

    def holders(self) -> dict[str, tuple[set[Host], int]]:
        return {client.name: (client.holders(), client.terms()) for client in self.clients}

    def kill_the_leader(self) -> None:
        before, leader = self.holders(), self.cluster.leader()
        self.cluster.kill([leader])
        time.sleep(SESSION_SECONDS)
        self.work_on(self.cluster.users, "after the leader was killed")
        require(self.holders() == before, f"holders and terms were {before}, now {self.holders()}")
        self.cluster.start([leader])

    def cut_off_the_holder(self) -> None:
        """The holder still reaches the old leader, which must not let it go on."""
        holder, *others = self.cluster.users
        require(all(holder in client.holders() for client in self.clients), f"{self.holders()}")
        island = [holder, self.cluster.leader()]
        for host in island:
            host.plug_into("island")
        self.work_on(others, "without the holder and the leader, which are cut off")
        require(all(holder not in client.holders() for client in self.clients), f"{self.holders()}")
        for host in island:
            host.plug_into("mainland")
        self.cluster.wait_until_whole()
        self.work_on(self.cluster.users, "on all hosts again")

    def hand_over(self) -> None:
        """From here on, two hosts have both a voter and the clients."""
        self.cluster.order("voters set", self.cluster.hosts[1:4])
        if any(isinstance(client, Patroni) for client in self.clients):
            with never_naming_a_primary(self.cluster.hosts[-1]):
                self.each(lambda client: client.hand_over())
            self.cluster.wait_until_whole()
        else:
            self.each(lambda client: client.hand_over())
        self.work_on(self.cluster.users, "with other voters, and after a planned hand-over")

    def restart_all_agents(self) -> None:
        self.cluster.kill(self.cluster.hosts)
        self.cluster.start(self.cluster.hosts)
        self.work_on(self.cluster.users, "after all agents were killed and started")

    def survive(self) -> None:
        self.each(lambda client: client.start())
        self.work_on(self.cluster.users, "as their guides say")
        self.kill_the_leader()
        self.cut_off_the_holder()
        self.hand_over()
        self.restart_all_agents()
        for client in self.clients:
            result = client.finish()
            client.check_exclusion()
            print(f"{client.name}: {result}", flush=True)


def main(name: str) -> None:
    path = f"{Path.cwd()}/bin:/usr/sbin:/usr/bin"
    os.environ.clear()
    os.environ.update(OFFLINE, PATH=path, LANG="C.UTF-8", HOME=str(Path.cwd()))
    if name in WITH_OWN_STEPS:
        run, program = WITH_OWN_STEPS[name]
        peers.offer(program)
        return run()
    peers.offer("consul", "dig", *(["vault"] if name == "vault" else []))
    if name == "patroni" and (layer := peers.folder("patroni-postgresql") / "usr").exists():
        call(["mount", "-t", "overlay", "-o", f"lowerdir={layer}:/usr", "overlay", "/usr"])
    Run([kind() for kind in RUNS[name]]).survive()


if __name__ == "__main__":
    main(sys.argv[1])
