"""Secure clusters of Tidings and of Consul, on hosts in three zones."""

import base64
import contextlib
import os
import subprocess
import uuid
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path

import router
from secure_hosts import ADMINISTRATORS, Member, start_cluster, wait_until_formed

from tests.harness import call, real_consul, require, wait, wait_long


@contextlib.contextmanager
def tidings(
    name: str, size: int, settings: Mapping[str, object] | None = None
) -> Iterator[list[Member]]:
    with hosts(name, size) as members:
        for number, member in enumerate(members):
            tags = {"zone": f"zone-{zone_of(number, size)}"}
            member.settings = {"tags": tags, **(settings or {})}

        start_cluster(members, Path(name))
        yield members


@contextlib.contextmanager
def consul(name: str, size: int) -> Iterator[list[Member]]:
    """The servers are on the hosts on which Tidings has its administrators."""
    with hosts(name, size) as members:
        commands, token = prepare_consul(name, members, lambda _member, _token: {})
        start_all_of_consul(members, commands, token)
        yield members


def start_all_of_consul(members: list[Member], commands: list[list[str]], token: str) -> None:
    for member, command in zip(members, commands, strict=True):
        start_consul(member, command)
        if member is members[ADMINISTRATORS - 1]:
            wait_for_consul(members[:ADMINISTRATORS], token)

    wait_for_consul(members, token)


def prepare_consul(
    name: str, members: list[Member], further: Callable[[Member, str], dict[str, object]]
) -> tuple[list[list[str]], str]:
    """Returns the commands and the master token. `further` gets that token, and adds settings."""
    folder = Path(name).resolve()
    folder.mkdir()
    for words in ["ca create", "cert create -server", "cert create -client"]:
        call([real_consul.install(), "tls", *words.split()], cwd=folder, stdout=subprocess.DEVNULL)

    token = str(uuid.uuid4())
    tokens = {"master": token, "agent": token}
    servers = members[:ADMINISTRATORS]
    common = {
        "retry_join": [server.address for server in servers],
        "retry_interval": "1s",
        "ports": {"https": 8501, "serf_wan": -1},
        "encrypt": base64.b64encode(os.urandom(32)).decode(),
        "ca_file": f"{folder}/consul-agent-ca.pem",
        "verify_incoming_rpc": True,
        "verify_outgoing": True,
        "verify_server_hostname": True,
        "acl": {"enabled": True, "default_policy": "deny", "tokens": tokens},
    }

    commands = []
    for member in members:
        role = "server" if member in servers else "client"
        own: dict[str, object] = {
            "node_name": member.name,
            "bind_addr": member.address,
            "cert_file": f"{folder}/dc1-{role}-consul-0.pem",
            "key_file": f"{folder}/dc1-{role}-consul-0-key.pem",
            **further(member, token),
        }
        if member in servers:
            own |= {"server": True, "bootstrap_expect": len(servers)}

        (folder / member.name).mkdir()
        commands.append(real_consul.command(folder / member.name, {**common, **own}))
    return commands, token


def start_consul(member: Member, command: list[str]) -> None:
    def has_joined() -> bool:
        relaunch_crashed_consul([member])
        return "Join cluster completed" in member.log.read_text()

    member.launch(command)
    wait(f"{member.name} has joined", has_joined)


def relaunch_crashed_consul(members: list[Member]) -> None:
    """A start can crash in a race, or time out without CPU time. Any other end is a failure."""
    causes = ["monitorACLMode", "timeout starting DNS servers"]
    for member in members:
        if member.process.poll() is not None:
            log = member.log.read_text()
            require(any(cause in log for cause in causes), f"{member.name} has ended: {log}")
            member.launch(member.command)


def wait_for_consul(members: list[Member], token: str) -> None:
    """Its agents begin in a mode for legacy ACLs, which must not be what is measured."""

    def has_new_acls(member: Member) -> bool:
        return bool(member.ask("GET", "/v1/agent/self")["Member"]["Tags"]["acls"] == "1")

    wait_until_formed(members, token)
    for member in members:
        wait_long(f"{member.name} has left the legacy ACLs", partial(has_new_acls, member))


@contextlib.contextmanager
def hosts(name: str, size: int) -> Iterator[list[Member]]:
    """After a failure, the end of the isolated run removes them."""
    members = [
        router.add_host(f"{name}-{number}", zone_of(number, size), number) for number in range(size)
    ]
    yield members

    for member in members:
        router.remove_host(member)


def zone_of(number: int, size: int) -> int:
    """The voters share a zone, or their heartbeats would drown what a change sends across."""
    return number * router.ZONES // size
