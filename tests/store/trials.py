"""Faults of disks and clocks. Each trial begins and ends with a cluster that is whole."""

import math
import random
import re
import resource
import shutil
import socket
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from tests.harness import Host, network_of, peers, request, require, wait, wait_long

from . import disks
from .agents import DISK_BYTES, Agents, data_of, entrance
from .excuses import Destruction, excuse
from .history import violations
from .operating import Operator
from .witnesses import Witnesses
from .workload import KEY_SECONDS, PORT, READS, Workload

TRIALS = [
    "restore_one",
    "restore_all",
    "restore_all_but_one",
    "restore_and_lose",
    "damage_stopped",
    "damage_running",
    "damage_two",
    "nearly_full",
    "full",
    "few_files",
    "clock_behind",
    "clock_ahead",
    "expiry",
]
OPEN_FILES = 256
FILLER_BYTES = 128 << 20  # of another program
LITTLE_ROOM = 8 << 20  # less than a member's reserve on a disk of that size


def faketime() -> Path:
    name = "usr/lib/*/faketime/libfaketimeMT.so.1"
    return next(it for root in [Path("/"), peers.folder("libfaketime")] for it in root.glob(name))


class Trials:
    def __init__(
        self, agents: Agents, load: Workload, chance: random.Random, report: Callable[[str], None]
    ) -> None:
        self.agents, self.load, self.chance, self.report = agents, load, chance, report
        self.operator, self.witnesses = Operator(agents, report), Witnesses(load)
        self.destructions: list[Destruction] = []
        self.first = agents.hosts[0]  # The operator works here, so this host is never lost.
        self.door = entrance(self.first)

    def run(self, name: str) -> None:
        self.operator.heal()
        self.witnesses.write(self.door)
        getattr(self, name)()
        self.operator.heal()
        self.load.raise_failures()
        began = self.load.now()
        self.witnesses.read(self.door)
        own = [it for it in self.load.reads if it.began >= began and "witness" in it.key]
        found = list(violations(excuse(self.load.writes, self.destructions), own))
        require(not found, f"after {name}, {len(found)} keys are wrong, such as {found[:3]}")

    def some(self, count: int) -> list[Host]:
        return self.chance.sample(list(self.agents.running), count)

    def others(self, count: int) -> list[Host]:
        return self.chance.sample([it for it in self.agents.running if it is not self.first], count)

    def owners(self) -> dict[str, list[str]]:
        """Also of the keys that clients will write in the next minute."""
        ages = range(int((self.load.now() + 60) / KEY_SECONDS))
        keys = [f"{kind}:{age}" for kind in READS for age in ages] + self.witnesses.keys
        answers = {key: self.first.ask_agent(f"/v1/tidings/ring/owners/{key}") for key in keys}
        return {key: [owner["name"] for owner in it["owners"]] for key, it in answers.items()}

    def wait_for_collection(self) -> None:
        def removed(host: Host) -> str:
            with network_of(host.pid):
                metrics = request("127.0.0.1:8500", "GET", "/metrics")[1]
            return str(re.findall(r"(?m)^tidings_store_tombstones_removed_total (.*)", metrics)[0])

        before = {host: removed(host) for host in self.agents.running}
        wait_long(
            "tombstones go", lambda: all(removed(it) != n for it, n in before.items()), pause=1
        )

    def restore_one(self) -> None:
        self.restore(self.some(1))

    def restore_all(self) -> None:
        self.restore(self.some(len(self.agents.running)))

    def restore_all_but_one(self) -> None:
        self.restore(self.some(len(self.agents.running) - 1))

    def restore_and_lose(self) -> None:
        lost, restored = self.others(2)
        self.restore([restored], lost)
        self.operator.heal(unless_advised=f"ring commit --remove {lost}")
        self.report(f"  a new host takes the place of {lost}")
        shutil.rmtree(data_of(lost))
        self.agents.start(lost)
        if lost in self.agents.voters:
            self.operator.insist(f"consensus voters set {self.operator.voters()}")

    def restore(self, hosts: list[Host], lost: Host | None = None) -> None:
        """Takes snapshots at different moments, before and after a collection, and restores them
        as docs/operating/lost-cluster.md says."""
        since, late = {}, hosts[len(hosts) // 2 + 1 :]
        with tempfile.TemporaryDirectory(dir=".") as folder:
            for host in hosts:
                if late and host is late[0]:
                    self.wait_for_collection()
                doomed = self.witnesses.write(self.door)
                since[host.name] = self.load.now()
                process = self.agents.running[host].process.process
                disks.snapshot(process, data_of(host), Path(folder, host.name))
                self.witnesses.delete(self.door, doomed[::2])
            self.witnesses.write(self.door)
            if not late:
                self.wait_for_collection()
            self.report(f"  {hosts} go back to {[round(it, 1) for it in since.values()]} s")
            if lost:
                self.report(f"  {lost} is lost")
                since[lost.name] = -math.inf
            owners, began = self.owners(), self.load.now()
            for host in filter(None, [*hosts, lost]):
                self.agents.kill(host)
            self.destructions.append(Destruction(began, self.load.now(), since, owners))
            for host in hosts:
                disks.roll_back(data_of(host), Path(folder, host.name))
        self.start_restored(hosts, lost)

    def start_restored(self, hosts: list[Host], lost: Host | None) -> None:
        """The hosts are in the order of their snapshots."""
        restored = [host for host in hosts if host in self.agents.voters]
        running = [host for host in self.agents.voters if host in self.agents.running]
        has_quorum = len(running) > 1
        if has_quorum:
            for host in restored:
                (data_of(host) / "consensus.redb").unlink()
        else:
            latest = [*restored, *running][-1]
            if not running:
                self.agents.start(latest)
            self.operator.insist(f"consensus recover --yes {latest}", latest)
        for host in hosts:
            if host not in self.agents.running:
                self.agents.start(host)
        if lost:
            self.operator.insist(f"force-leave {lost}")
        if not has_quorum:
            self.operator.insist(f"consensus voters set {self.operator.voters()}")

    def damage(self, host: Host, patterns: list[str]) -> None:
        found = (file for it in patterns for file in sorted(data_of(host).glob(it)))
        in_use = (file for file in found if not re.search("ballast|damaged|old-", str(file)))
        files = [file for file in in_use if file.is_file() and file.stat().st_size]
        # Most files are small ones of the engine, and most data is in the few large ones.
        weights = [math.log(2 + file.stat().st_size) ** 2 for file in files]
        file, kind = self.chance.choices(files, weights)[0], self.chance.choice(disks.DAMAGES)
        name = file.relative_to(data_of(host))
        self.report(f"  {host}, {name}: {disks.damage(file, kind, self.chance)}")

    def damage_stopped(self) -> None:
        self.witnesses.pad(self.door, self.chance)
        for host in self.some(3):
            self.witnesses.delete(self.door, self.witnesses.write(self.door)[::2])
            with self.agents.suffering("SIGKILL", [host]):
                self.damage(host, ["store/**/*", "consensus.*"])
            self.operator.heal()

    def damage_running(self) -> None:
        self.witnesses.pad(self.door, self.chance)
        for host in self.some(3):
            self.witnesses.delete(self.door, self.witnesses.write(self.door)[::2])
            with self.agents.suffering("SIGSTOP", [host]):  # so that the chosen file stays
                self.damage(host, ["store/**/*", "consensus.*"])
            time.sleep(self.chance.uniform(1, 6))
            self.agents.restart(host)  # Only now does it have to read every file.
            self.operator.heal()

    def damage_two(self) -> None:
        self.witnesses.delete(self.door, self.witnesses.write(self.door)[::2])
        hosts, owners, began = self.some(2), self.owners(), self.load.now()
        with self.agents.suffering("SIGKILL", hosts):
            since = {host.name: -math.inf for host in hosts}
            self.destructions.append(Destruction(began, self.load.now(), since, owners))
            for host in hosts:
                self.damage(host, ["store/**/*"])

    def nearly_full(self) -> None:
        doomed = self.witnesses.write(self.door)
        with ExitStack() as stack:
            for host in self.leave_room(LITTLE_ROOM, stack):
                self.expect_alarm("store_full", [host])
            self.witnesses.delete(self.door, doomed)
            self.back_up()

    def full(self) -> None:
        with ExitStack() as stack:
            self.leave_room(0, stack)
            time.sleep(8)
            self.back_up()

    def leave_room(self, room: int, stack: ExitStack) -> list[Host]:
        hosts = self.others(self.chance.randint(2, len(self.agents.running) - 1))
        self.report(f"  {hosts} have {room} bytes free")
        resize = "mount --no-mtab --options remount,size={} /var/lib"
        for host in hosts:
            host.run(f"fallocate --length {FILLER_BYTES} /var/lib/filler")
            with self.agents.suffering("SIGSTOP", [host]):
                time.sleep(0.1)  # for the writes that are under way
                host.run(resize.format(shutil.disk_usage(data_of(host)).used + room))
        stack.callback(wait, "writes work again", self.takes_writes, 1)
        for host in hosts:
            stack.callback(host.run, f"rm /var/lib/filler && {resize.format(DISK_BYTES)}")
        return hosts

    def takes_writes(self) -> bool:
        """Some of these keys are at each member."""
        paths = [f"/v1/tidings/store/probe:{n}?w=3" for n in range(20)]
        asked = ((method, path) for path in paths for method in ["PUT", "DELETE"])
        return all(self.first.ask("127.0.0.1:8500", *it, "")[0] == 200 for it in asked)

    def back_up(self) -> None:
        for words in ["store backup full.store", "store restore full.store --dry-run"]:
            require(self.operator.run(words), "a store on full disks cannot be saved")
        self.witnesses.read(self.door)

    def expect_alarm(self, alarm: str, hosts: list[Host]) -> None:
        def is_raised() -> bool:
            return any(self.agents.has_raised(alarm, host) for host in hosts)

        wait_long(f"one of {hosts} raises {alarm}", is_raised)

    def few_files(self) -> None:
        """Idle clients take all the connections that they get, and the store still works."""
        hosts = self.others(2)
        self.report(f"  {hosts} may open {OPEN_FILES} files")
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
        for host in hosts:
            self.agents.restart(host, ["prlimit", f"--nofile={OPEN_FILES}"])
            self.operator.heal()
        with ExitStack() as idle:
            for host in hosts:
                with network_of(host.pid):
                    for port in [8500, PORT] * OPEN_FILES:
                        client = idle.enter_context(socket.socket())
                        client.setblocking(False)
                        client.connect_ex(("127.0.0.1", port))
            self.witnesses.pad(self.door, self.chance)
            self.witnesses.write(self.door)
        for host in hosts:
            require(not self.agents.has_raised("store_disk", host), f"{host} ran out of files")
            self.agents.restart(host)
            self.operator.heal()

    def clock_behind(self) -> None:
        self.shift_clock("-1d")

    def clock_ahead(self) -> None:
        self.shift_clock("+1d")

    def shift_clock(self, offset: str) -> None:
        """The clock jumps while the agent runs, and is then corrected."""
        (host,) = self.others(1)
        # An agent of an earlier trial may still read its file, and would then jump along.
        file = Path(f"clock-{time.monotonic_ns()}").resolve()
        file.write_text("+0")
        faked = ["env", f"LD_PRELOAD={faketime()}", f"FAKETIME_TIMESTAMP_FILE={file}"]
        faked += ["FAKETIME_CACHE_DURATION=1", "DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"]
        self.agents.restart(host, faked)
        self.operator.heal()
        self.witnesses.write_prolonged(self.door)
        self.report(f"  the clock of {host} is at {offset}")
        file.write_text(offset)
        self.expect_alarm("store_clock", list(self.agents.running))
        for other in self.agents.running.keys() - {host}:
            self.witnesses.write_prolonged(entrance(other))
        self.witnesses.write_mortal(self.door, 3)
        self.wait_for_collection()
        file.write_text("+0")
        time.sleep(4)

    def expiry(self) -> None:
        """Keys expire while one host is down, and then while all are."""
        for hosts in [self.some(1), self.some(len(self.agents.running))]:
            self.witnesses.write_mortal(self.door, 5)
            self.witnesses.write_mortal(self.door, 25)
            self.witnesses.read(self.door)
            with self.agents.suffering("SIGKILL", hosts):
                time.sleep(6)
            self.operator.heal()
            self.witnesses.read(self.door)
        time.sleep(max(0, max(it.ended for it in self.load.writes) - self.load.now()))
