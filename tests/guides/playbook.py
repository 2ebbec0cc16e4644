"""Hosts without the package, and an operator who runs the plays of packaging/ansible on them.

apt and dpkg are real. The packages have the real scripts, but only a link to the program.
"""

import re
import shutil
import sys
from pathlib import Path

from tests.harness import CHECKOUT, TIDINGS, Host, call, peers, require

from .production import Operator, make_hosts, mount_program

PACKAGES = {"tidings.deb": "1", "tidings-new.deb": "2"}
PLAY_SECONDS = 600
# What a host installs stays on that host, and apt has no source but the file.
PRIVATE_SYSTEM = """set -e
mkdir -p usr work var/cache/apt/archives/partial /var/lib/dpkg /var/lib/apt/lists /var/log/apt
mount --no-mtab -t overlay -o lowerdir=/usr,upperdir=$PWD/usr,workdir=$PWD/work overlay /usr
mount --no-mtab --bind var/cache /var/cache
rm -rf etc/apt/sources.list* etc/apt/apt.conf.d/*
touch /var/lib/dpkg/status
"""
# Python cannot sleep under libfaketime, so only the commands that Ansible starts get it back.
ANSIBLE = """#!/bin/sh
export PYTHONPATH={peer} ANSIBLE_HOME=$PWD/.ansible ANSIBLE_REMOTE_TMP=/run/ansible LC_ALL=C.UTF-8
export ANSIBLE_SSH_TRANSFER_METHOD=piped ANSIBLE_SSH_USETTY=false ANSIBLE_NOCOLOR=1
export PRELOADED=$LD_PRELOAD LD_PRELOAD= PATH={wrappers}:$PATH
exec {python} -m ansible playbook -vvv --diff "$@"
"""


class Player(Operator):
    """Also checks the output of each play for the secrets from before and after it."""

    def __init__(self) -> None:
        super().__init__("guides/ansible")
        self.run(PRIVATE_SYSTEM)
        self.run(f"mkdir -p /usr/share/tidings; cp -r {CHECKOUT}/packaging/ansible $_")
        self.run("cp ../*.deb .")

        wrappers = Path("bin/preloaded").resolve()
        wrappers.mkdir()
        wrapper = f'#!/bin/sh\nLD_PRELOAD=$PRELOADED exec {TIDINGS} "$@"\n'
        peers.add_script("preloaded/tidings", wrapper)

        peer = peers.folder("ansible-core")
        script = ANSIBLE.format(peer=peer, wrappers=wrappers, python=sys.executable)
        peers.add_script("ansible-playbook", script)

    def attempt(self, command: str, seconds: float = PLAY_SECONDS) -> tuple[bool, str]:
        if "ansible-playbook" not in command:
            return super().attempt(command, seconds)

        before = self.secrets()
        succeeded, printed = super().attempt(command, seconds)
        leaked = [secret for secret in before | self.secrets() if secret in printed]
        require(not leaked, f"`{command}` has printed the secrets {leaked}")
        require(not re.search(r"[A-Za-z0-9+/]{200}", printed), f"`{command}` has printed a file")
        return succeeded, printed

    def secrets(self) -> set[str]:
        patterns = ["*.token", "*.password", "keyring", "*.key"]
        files = [
            file for pattern in patterns for file in self.directory.glob(f"cluster/**/{pattern}")
        ]
        return {word for file in files for word in secret_words(file.read_text())}

    def play_twice(self, arguments: str) -> str:
        """Returns the output of the first run."""
        printed = self.run(f"ansible-playbook {arguments}")
        self.repeat(arguments)
        return printed

    def repeat(self, arguments: str) -> None:
        before = self.state()
        printed = self.run(f"ansible-playbook {arguments}")
        require(changes(printed) == 0, f"a repeated `{arguments}` reports changes:\n{printed}")

        differing = {path for path, _ in before ^ self.state()}
        require(not differing, f"a repeated `{arguments}` has changed {differing}")

    def state(self) -> set[tuple[Path, bytes]]:
        patterns = ["operator/cluster/**/*", "*/etc/tidings/**/*", "*/run/tidings.pid"]
        paths = [path for pattern in patterns for path in Path.cwd().glob(pattern)]
        return {(path, path.read_bytes()) for path in paths if path.is_file()}


def bare_hosts(addresses: dict[str, str], variables: str = "") -> dict[str, Host]:
    for file, version in PACKAGES.items():
        build_package(file, version)

    hosts = make_hosts(addresses, Path("/usr/bin/tidings"), variables)
    for host in hosts.values():
        host.run(PRIVATE_SYSTEM)
    return hosts


def build_package(file: str, version: str) -> None:
    root = Path(f"package-{version}")
    shutil.copytree(CHECKOUT / "packaging/deb", root / "DEBIAN")
    call(["chmod", "-R", "755", root])

    control = f"Package: tidings\nVersion: {version}\nArchitecture: all\n"
    settings = (CHECKOUT / "packaging/agent.toml").read_text()
    for name, text in {
        "DEBIAN/control": f"{control}Maintainer: none\nDescription: for tests\n",
        "DEBIAN/conffiles": "/etc/tidings/agent.toml\n",
        # It differs between the versions, so that dpkg wants to replace the deployed file.
        "etc/tidings/agent.toml": f"{settings}# Version {version}\n",
    }.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)

    (root / "usr/bin").mkdir(parents=True)
    (root / "usr/bin/tidings").symlink_to(mount_program(f"program-{version}"))
    call(["dpkg-deb", "-Znone", "--build", root, file], capture_output=True)


def running_version(host: Host) -> str:
    return host.run("readlink /proc/$(cat /run/tidings.pid)/exe").rpartition("-")[2]


def changes(printed: str) -> int:
    counts = re.findall(r"changed=(\d+)", printed.partition("PLAY RECAP")[2])
    require(counts, f"the play has run on no host:\n{printed}")
    return sum(map(int, counts))


def secret_words(text: str) -> list[str]:
    return [word for word in text.split() if len(word) >= 32]
