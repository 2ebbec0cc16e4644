"""Shows that unmodified `consul lock`, Patroni and Vault survive faults, set up as in their guides.

tests/locks/run [RUN...] starts a cluster for each run, and takes its clients through the
faults together. It needs root for the hosts' namespaces. The logs stay in target/clients/failover.
The runs `nomad` and `opentofu` take those programs through a killed leader, only if they are named.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.harness import real_consul
from tests.harness.hosts import Host, logs, require, wait
from tests.harness.support import DEBIAN, INSTALLED, TIDINGS, call, once, skip, unpack
from tests.locks import nomad, opentofu
from tests.locks.client import Client
from tests.locks.cluster import Cluster
from tests.locks.consul_lock import ConsulLock, Semaphore
from tests.locks.patroni import Patroni
from tests.locks.vault import Vault

# The semaphore needs slower failure detection. Of the others, only Patroni does not depend on that.
RUNS: dict[str, list[type[Client]]] = {
    "patroni": [Patroni, Semaphore],
    "vault": [Vault, ConsulLock],
}
# Runs with steps of their own: those, and the package, version and command of their program.
ON_REQUEST = {
    "nomad": (nomad.run, ("nomad", nomad.VERSION, "nomad")),
    "opentofu": (opentofu.run, ("opentofu", opentofu.VERSION, "tofu")),
}
PACKAGES = {name: name for name in ["patroni", "python3-consul", "postgresql"]}
PACKAGES["dig"] = DEBIAN["dig"]
VAULT = "2.0.1"
# Longer than a session of Patroni or Vault lasts without a renewal.
SESSION_SECONDS = 22
# Patroni waits until the first process has reaped PostgreSQL, which a shell does.
INIT = ["bash", "-c", '"$@"; exit', "init"]
# The hosts have no route to the outside either.
OFFLINE = {"CHECKPOINT_DISABLE": "1", "AWS_EC2_METADATA_DISABLED": "true"}


class Run:
    def __init__(self, clients: list[Client]) -> None:
        self.clients, self.began = clients, time.monotonic()
        self.cluster = Cluster([block for client in clients for block in client.settings()])
        for client in clients:
            client.hosts = self.cluster.users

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
            (logs() / "waiting.log").write_text(f"not yet at work {event}: {idle}\n")
            return not idle

        wait(f"the clients work {event}", work, pause=0.5)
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


def isolated(name: str) -> None:
    """Runs in new namespaces, so its end removes all hosts and programs."""
    # Memory, so that the flushes of other programs cannot delay the voters.
    call(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", Path.cwd()])
    os.chdir(Path.cwd())
    if name in RUNS:
        layers = [INSTALLED / package / "usr" for package in PACKAGES]
        lower = ":".join(str(layer) for layer in layers if layer.exists())
        call(["mount", "-t", "overlay", "-o", f"lowerdir={lower}:/usr", "overlay", "/usr"])
    Path("bin").mkdir()
    shutil.copy(TIDINGS, "bin/tidings")
    for program in install(name):
        Path("bin", program.name).symlink_to(program)
    os.environ.clear()
    os.environ.update(OFFLINE, PATH=f"{Path.cwd()}/bin:/usr/sbin:/usr/bin", LANG="C.UTF-8")
    os.environ["HOME"] = str(Path.cwd())
    try:
        if name in RUNS:
            Run([kind() for kind in RUNS[name]]).survive()
        else:
            ON_REQUEST[name][0]()
    finally:
        if sys.exception():
            traceback.print_exc()
            os._exit(1)  # an ordinary exit would wait for the probes


def install_package(package: str, to: Path) -> None:
    unpack(package, to)
    for modules in to.glob("usr/lib/python3/dist-packages"):  # or each start would compile them
        call(["/usr/bin/python3", "-m", "compileall", "-q", modules])


def install(run: str) -> list[Path]:
    """Installs what a run needs, and returns the programs that are not from Debian."""
    if run in ON_REQUEST:
        return [real_consul.from_conda_forge(*ON_REQUEST[run][1])]
    for name, package in PACKAGES.items():
        once(name, lambda to, package=package: install_package(package, to))
    return [real_consul.install(), real_consul.from_conda_forge("vault", VAULT)]


def print_logs(name: str) -> None:
    for log in sorted((INSTALLED / "failover" / name).iterdir()):
        lines = log.read_text(errors="replace").splitlines()
        print(f"==> {log} <==", *(line[:300] for line in lines[-60:]), sep="\n")


def main() -> None:
    names = sys.argv[1:] or list(RUNS)
    known = [*RUNS, *ON_REQUEST]
    require(set(names) <= set(known), f"the runs are {', '.join(known)}, not {names}")
    isolate = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    allowed = subprocess.run([*isolate, "true"], check=False, capture_output=True, text=True)
    if allowed.returncode:
        skip(f"the fail-overs need namespaces of their own: {allowed.stderr.strip()}")
        return
    for name in names:
        install(name)
    env = {**os.environ, "TIDINGS_BIN": str(Path(TIDINGS).resolve())}
    runs = {}
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)  # PostgreSQL does not run as root
        for name in names:
            shutil.rmtree(INSTALLED / "failover" / name, ignore_errors=True)
            (INSTALLED / "failover" / name).mkdir(parents=True)
            Path(directory, name).mkdir()
            command = [*isolate, *INIT, sys.executable, __file__, "--isolated", name]
            runs[name] = subprocess.Popen(command, cwd=Path(directory, name), env=env)
        failed = [name for name, run in runs.items() if run.wait()]
    for name in failed:
        print_logs(name)
    require(not failed, f"tests/locks/run {' '.join(failed)}; the reason stands above the logs")


if __name__ == "__main__":
    isolated(sys.argv[2]) if sys.argv[1:2] == ["--isolated"] else main()
