"""Six hosts with an agent each: three for the clients, and three for the first voters."""

import subprocess
from pathlib import Path
from typing import Any

from tests.harness import PREFERRED, Agent, Host, add_switches, call, toml, wait_long

from . import security
from .guide import AGENT_SETTINGS

# What docs/operating/without-setup.md leaves in the settings.
INSTALLED_SETTINGS = {
    "data_dir": "/var/lib/tidings",
    "cluster": "production",
    "bind": "0.0.0.0:7946",
    "join": ["10.0.0.1", "10.0.0.2", "10.0.0.3"],
    "seed_majority": True,
}


class Cluster:
    def __init__(self, additions: list[dict[str, Any]], secure: bool = True) -> None:
        add_switches()
        call(["tidings", "keyring", "add", "keyring"], stdout=subprocess.DEVNULL)
        self.hosts = [Host(name, f"10.0.0.{n}") for n, name in enumerate("abcxyz", 1)]
        self.users, self.voters = self.hosts[:3], self.hosts[3:]
        self.agents = {
            host: Agent(host.name, host=host, wrapper=PREFERRED, config=AGENT_SETTINGS)
            for host in self.hosts
        }
        settings = {**INSTALLED_SETTINGS, "keyring": str(Path("keyring").resolve())}
        if secure:
            settings |= security.prepare(self.hosts)
        for addition in additions:
            settings |= addition
        settings["strong"] = sorted({p for block in additions for p in block.get("strong", [])})
        for host in self.hosts:
            # Host a has a plain agent. Those of b and c are spares until they become voters.
            host.write(AGENT_SETTINGS, toml({**settings, "voter": host.name != "a"}))
        self.start(self.hosts)
        self.order("init", self.voters)
        if secure:
            security.follow_manual(self.hosts[0])

    def start(self, hosts: list[Host]) -> None:
        for host in hosts:
            self.agents[host].launch()
        self.wait_until_whole()

    def kill(self, hosts: list[Host]) -> None:
        for host in hosts:
            self.agents[host].kill()

    def wait_until_whole(self) -> None:
        def sees_all(host: Host) -> bool:
            members = host.ask_agent("/v1/agent/members") or []
            return sum(member["Status"] == 1 for member in members) == len(self.hosts)

        wait_long("all agents see each other", lambda: all(map(sees_all, self.hosts)))

    def order(self, verb: str, voters: list[Host]) -> None:
        """Names the voters. A command that an election has interrupted can be repeated."""
        command = f"tidings consensus {verb} {' '.join(host.name for host in voters)}"
        wait_long(command, lambda: self.users[0].attempt(command)[0], pause=1)
        self.voters = voters
        self.leader()

    def leader(self) -> Host:
        """Waits until the voters that run agree on one."""
        running = {h.name: h for h in self.voters if self.agents[h].is_running()}
        named: set[str] = set()

        def agree() -> bool:
            answers = [host.ask_agent("/v1/tidings/consensus") for host in running.values()]
            named.clear()
            named.update(answer and answer["leader"] for answer in answers)
            return len(named) == 1 and named <= running.keys()

        wait_long("the voters have a leader", agree)
        return running[named.pop()]
