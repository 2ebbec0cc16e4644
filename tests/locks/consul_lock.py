"""`consul lock` runs a command that writes its start and its end into a journal."""

import contextlib
import os
import signal
from typing import Any

from tests.harness import LOGS, Host, peers, require, wait_long

from .client import Client
from .guide import Guide

# All hosts append to one file, so its order needs no clock. Like real work, it is slow to end.
COMMAND = """#!/bin/bash
trap 'kill $!; sleep 0.2; echo end $HOSTNAME $$ >> {journal}; exit' TERM
sleep infinity &
echo start $HOSTNAME $$ >> {journal}
wait
"""


class ConsulLock(Client):
    name, program, slots = "consul lock", "scheduler", 1
    guide = Guide("consul-lock", "guides/locks#scripts-that-use-consul-lock")

    def settings(self) -> list[dict[str, Any]]:
        """The rest is only for semaphores."""
        return self.guide.settings()[:1]

    def start(self) -> None:
        self.journal = LOGS / f"{self.program}-journal.log"
        self.journal.touch()
        peers.add_script(self.program, COMMAND.format(journal=self.journal))
        command = self.guide.command(self.program)[0]
        # As a service manager would, this starts it again when it has lost the lock.
        loop = f"while :; do [ -e {self.program}.off ] || {command}; sleep 2; done"
        first, *others = self.hosts
        variables = self.guide.file("/etc/default/locks", first)
        loop = f"set -a\n{variables}{loop}"
        first.start(self.program, ["bash", "-c", loop])
        wait_long(f"{self.name} runs on {first}", self.holders)
        for host in others:
            host.start(self.program, ["bash", "-c", loop])

    def history(self) -> list[dict[int, Host]]:
        """The processes that were running after each line of the journal."""
        hosts = {host.name: host for host in self.hosts}
        states: list[dict[int, Host]] = [{}]
        for line in self.journal.read_text().split("\n")[:-1]:
            event, name, pid = line.split()
            states.append(dict(states[-1]))
            if event == "start":
                states[-1][int(pid)] = hosts[name]
            else:
                del states[-1][int(pid)]
        return states

    def holders(self) -> set[Host]:
        return set(self.history()[-1].values())

    def terms(self) -> int:
        return self.journal.read_text().count("start")

    def works(self, hosts: list[Host], since: float) -> bool:
        """All slots are taken, and each host holds one or waits with a session."""
        sessions = hosts[0].ask_agent("/v1/session/list") or []
        waiting = {it["Node"] for it in sessions if self.program in it["Name"]}
        holders = self.holders()
        all_ask = waiting >= {host.name for host in hosts}
        return all_ask and len(holders) == self.slots and holders <= set(hosts)

    def hand_over(self) -> None:
        """The commands end and stay off, until the host that was cut off has the lock again."""
        first, *others = self.hosts
        switches = [host.directory / f"{self.program}.off" for host in others]
        for switch in switches:
            switch.touch()
        ended: set[int] = set()

        def has_returned() -> bool:
            running = self.history()[-1]
            for pid in running.keys() - ended:
                if running[pid] != first:
                    os.kill(pid, signal.SIGTERM)
                    ended.add(pid)
            return set(running.values()) == {first}

        wait_long(f"{self.name} returns to {first}", has_returned)
        for switch in switches:
            switch.unlink()

    def check_exclusion(self) -> None:
        for running in self.history():
            require(len(running) <= self.slots, f"{self.name} ran on {list(running.values())}")

    def finish(self) -> str:
        """A lock may outlast the restart of its agent, so this shows that it can still move."""
        ended = self.history()[-1].keys()
        for pid in ended:
            with contextlib.suppress(ProcessLookupError):  # it has just lost its lock
                os.kill(pid, signal.SIGTERM)
        wait_long(
            f"{self.name} moves on", lambda: len(self.history()[-1].keys() - ended) == self.slots
        )
        return f"{self.terms()} commands, never more than {self.slots} at once"


class Semaphore(ConsulLock):
    name, program, slots = "consul lock -n", "worker", 2

    def settings(self) -> list[dict[str, Any]]:
        return self.guide.settings()
