"""Agents with the files of `tidings setup`, each in a network of its own."""

import json
import subprocess
import tomllib
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from tests.harness import (
    LOGS,
    TIDINGS,
    Agent,
    Sandbox,
    call,
    network_of,
    request,
    require,
    toml,
    wait,
    wait_long,
)
from tests.harness.access import presenting

ADMINISTRATORS = 3
HTTP_PORT = 8500


class Member:
    """A host, and the API that its agent offers on loopback."""

    process: subprocess.Popen[bytes]
    command: Sequence[str]
    operator_token: str

    def __init__(self, name: str, address: str, logs: Path = LOGS) -> None:
        self.name = name
        self.address = address
        self.log = logs / f"{name}.log"
        self.network = Sandbox(name)
        self.settings: Mapping[str, object] = {}  # over those of `setup`; None removes one
        self.wrapper: Sequence[str] = []  # a command that runs the agent

    def launch(self, command: Sequence[str]) -> None:
        self.command = command
        with self.log.open("wb") as log:
            inside = [*self.network.inside, *self.wrapper, *command]
            self.process = subprocess.Popen(inside, stdout=log, stderr=log)

    def close(self) -> None:
        for process in [self.process, self.network.holder]:
            process.kill()
            process.wait()

    def send(self, method: str, path: str, body: object, secret: str) -> tuple[int, str]:
        with network_of(self.network.pid):
            status, text = request(f"127.0.0.1:{HTTP_PORT}", method, path, body, presenting(secret))
        return status, text

    def ask(self, method: str, path: str, body: object = None) -> Any:
        status, text = self.send(method, path, body, self.operator_token)
        require(status == 200, f"{self.name}: {method} {path}: {status} {text}")
        return json.loads(text or "null")

    def accepts(self, secret: str) -> bool:
        status, text = self.send("GET", "/v1/acl/token/self", None, secret)
        require(status in (200, 403), f"{self.name}: {status} {text}")
        return status == 200

    def lists_nodes(self, count: int, secret: str) -> bool:
        require(self.process.poll() is None, f"{self.name} has ended: see {self.log}")
        try:
            status, text = self.send("GET", "/v1/catalog/nodes", None, secret)
        except (ConnectionRefusedError, TimeoutError):  # it is still starting
            return False
        return status == 200 and len(json.loads(text)) == count


def start_cluster(members: Sequence[Member], folder: Path, binary: Path = TIDINGS) -> None:
    """The first members are the administrators, who also vote and keep the store."""

    def launch(member: Member) -> None:
        member.launch(agent_command(member, folder, binary))

    run_setup = partial(setup, members[0], folder, binary=binary)
    hosts = named(members)
    run_setup("init", *hosts[:ADMINISTRATORS])
    for member in members[:ADMINISTRATORS]:
        launch(member)
    run_setup("finish")
    token = (folder / "operator.token").read_text().strip()

    # One by one, because all of them check their signatures on the same few cores.
    if further := hosts[ADMINISTRATORS:]:
        run_setup("add", *further)
    for count, member in enumerate(members[ADMINISTRATORS:], ADMINISTRATORS + 1):
        launch(member)
        wait(f"{member.name} has joined", partial(member.lists_nodes, count, token))
    wait_until_formed(members, token)


def named(members: Sequence[Member]) -> list[str]:
    return [f"{member.name}={member.address}" for member in members]


def setup(host: Member, folder: Path, command: str, *words: str, binary: Path = TIDINGS) -> None:
    with network_of(host.network.pid):
        call([binary, "setup", command, folder, *words], stdout=subprocess.DEVNULL)


def agent_command(member: Member, folder: Path, binary: Path = TIDINGS) -> list[str]:
    file = folder.resolve() / "hosts" / member.name / "agent.toml"
    adapt(file, member.settings)
    return Agent(member.name, binary=binary, bare=True, config=file).command()


def wait_until_formed(members: Sequence[Member], token: str) -> None:
    for member in members:
        member.operator_token = token
        wait_long(f"{member.name} lists all", partial(member.lists_nodes, len(members), token))


def adapt(file: Path, changes: Mapping[str, object]) -> None:
    """The hosts share a file system, so each keeps all its files beside its settings."""
    text = file.read_text()
    for usual in ["/etc/tidings", "/var/lib/tidings", "/var/log/tidings"]:
        text = text.replace(usual, str(file.parent))

    settings = {**tomllib.loads(text), **changes}
    file.write_text(toml({key: value for key, value in settings.items() if value is not None}))
