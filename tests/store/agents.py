"""Agents with a store, each on its own host, and what can happen to them."""

import shutil
import signal
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.harness import TIDINGS, Agent, Host, add_switches, call, require, wait_long

from .workload import PORT, Entrance

FAULTS = ["SIGKILL", "SIGSTOP", "partition"]
DISK_BYTES = 4 << 30  # of a tmpfs, which takes memory only for what is written


def entrance(host: Host) -> Entrance:
    return Entrance(host.name, host.pid)


def data_of(host: Host) -> Path:
    return Path(f"/proc/{host.pid}/root/var/lib/tidings")


class Agents:
    """The first three are voters. The sixth host has no agent until it joins. The first has a real
    disk, and the others one that can be filled."""

    def __init__(self) -> None:
        add_switches()
        self.hosts = [Host(f"n{number}", f"10.0.0.{number}") for number in range(1, 7)]
        self.voters = self.hosts[:3]
        for host in self.hosts[1:]:
            host.run(f"mount --no-mtab --types tmpfs --options size={DISK_BYTES} disk /var/lib")
        self.running: dict[Host, Agent] = {}
        self.epoch = 0  # of the last ring without a move
        self.keyring = Path("keyring").resolve()
        call([TIDINGS, "keyring", "add", self.keyring], capture_output=True)
        for host in self.hosts[:5]:
            self.start(host)
        self.wait_for_plan(5)
        wait_long("the log exists", self.found_log, pause=1)
        self.commit()
        wait_long("all members are ready", lambda: self.is_ready(self.status()))

    def found_log(self) -> bool:
        """On a slow machine, the command can give up although the log is then made."""
        succeeded, text = self.hosts[0].attempt(f"{TIDINGS} consensus init n1 n2 n3")
        return succeeded or "already, and nothing was changed" in text

    def start(self, host: Host, wrapper: Sequence[str] = ()) -> None:
        flags = [f"--name={host.name}", f"--bind={host.address}:7946", "--dns=off", "--store"]
        flags += [f"--redis=127.0.0.1:{PORT}", "--data-dir=/var/lib/tidings"]
        flags += [f"--join={it.address}:7946" for it in self.hosts[:3] if it is not host]
        flags += [f"--keyring={self.keyring}"] + ["--voter"] * (host in self.voters)
        self.running[host] = Agent(host.name, flags=flags, host=host, wrapper=wrapper).launch()

    def kill(self, host: Host) -> None:
        self.require_running()
        self.running.pop(host).kill()

    def require_running(self) -> None:
        for host, agent in self.running.items():
            require(agent.is_running(), f"{host} has ended: {agent.process.last_line()}")

    def restart(self, host: Host, wrapper: Sequence[str] = ()) -> None:
        self.kill(host)
        self.start(host, wrapper)

    def has_raised(self, alarm: str, host: Host) -> bool:
        """Since its last start."""
        return f"alarm: {alarm}:" in self.running[host].process.log.read_text(errors="replace")

    def wipe(self, host: Host) -> None:
        self.kill(host)
        shutil.rmtree(data_of(host))
        self.start(host)

    @contextmanager
    def suffering(self, fault: str, hosts: list[Host]) -> Iterator[None]:
        for host in hosts:
            if fault == "SIGKILL":
                self.kill(host)
            elif fault == "SIGSTOP":
                self.running[host].send_signal(signal.SIGSTOP)
            else:
                host.plug_into("island")
        yield
        for host in hosts:
            if fault == "SIGKILL":
                self.start(host)
            elif fault == "SIGSTOP":
                self.running[host].send_signal(signal.SIGCONT)
            else:
                host.plug_into("mainland")

    def status(self) -> Any:
        """What `tidings ring status --json` prints, or nothing while there is no answer."""
        self.require_running()
        return self.hosts[0].ask_agent("/v1/tidings/ring") or {}

    def is_ready(self, status: Any) -> bool:
        members = status.get("members", [])
        is_whole = sorted(it["name"] for it in members) == sorted(it.name for it in self.running)
        is_still = is_whole and not status.get("step")
        reports = [member.get("report") for member in members]
        return is_still and all(it and it["ready"] and not it["to_copy"] for it in reports)

    def wait_for_move(self) -> None:
        def has_ended() -> bool:
            status = self.status()
            self.epoch = status.get("epoch", 0)
            return bool(status) and not status.get("step")

        wait_long("the move ends", has_ended)

    def wait_for_plan(self, members: int) -> None:
        def is_complete() -> bool:
            self.require_running()
            plan = self.hosts[0].ask_agent("/v1/tidings/ring/plan") or {}
            return len(plan.get("members", [])) == members

        wait_long(f"a plan has {members} members", is_complete)

    def commit(self, *flags: str) -> None:
        """Returns once the change has begun. A command that changes nothing is repeated."""
        command = f"{TIDINGS} ring commit --no-wait {' '.join(flags)}"

        def has_begun() -> bool:
            if self.status().get("epoch", 0) > self.epoch:
                return True
            self.hosts[0].attempt(command)
            return False

        wait_long("the ring changes", has_begun, pause=0.5)
