"""Tries at the hosts every secret that the copies of a folder have ever had."""

import re
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.harness import PATIENCE, Host, eventually, network_of, require

from .ledger import AGENT

ACL_KINDS = ["operator", "dns"]
KINDS = ["recovery", "metrics", *ACL_KINDS]


class Witness:
    def __init__(self, folders: dict[str, Path], hosts: list[Host]) -> None:
        self.folders = folders
        self.kinds: dict[str, str] = {}  # by token
        self.users: dict[str, str] = {}  # by password
        # By copy: all secrets that it has ever held, also through the copy that has replaced it.
        self.past: dict[str, set[str]] = {copy: set() for copy in folders}
        # By host: the secrets that it has accepted at the last look, and those that it has dropped.
        self.accepted: dict[Host, set[str]] = {host: set() for host in hosts}
        self.dropped: dict[Host, set[str]] = {host: set() for host in hosts}
        # By host: the CA of each certificate that it has had, without repetitions.
        self.authorities: dict[Host, list[str]] = {host: [] for host in hosts}

    def note_secrets(self) -> None:
        for copy, folder in self.folders.items():
            self.past[copy] |= held(folder)
            for kind in KINDS:
                self.kinds |= dict.fromkeys(words(folder, f"**/{kind}.token"), kind)

            for file in folder.glob("hosts/*/redis-users"):
                for user, rules in re.findall(r"user (\S+) (.*)", file.read_text()):
                    self.users |= dict.fromkeys(secrets_in(rules), user)

    def excuse(self, host: Host) -> None:
        """`--force` may bring back old secrets, and drop newer ones that are still in use."""
        self.accepted[host], self.dropped[host] = set(), set()

    def check_authorities(self, moment: str) -> None:
        """A host that returns to a CA signs the ACLs under it, and loses them at the next step."""
        for host, past in self.authorities.items():
            # The id of the CA follows the version of the certificate.
            line = host.run("grep ^certificate /etc/tidings/node.cert")
            authority = line.split()[1][2:18]
            require(authority not in past[:-1], f"after {moment}, {host} is back at an old CA")

            if authority not in past:
                past.append(authority)

    def check_revival(self, host: Host, moment: str) -> None:
        accepted = self.working_tokens(host) | stored_secrets(host)
        revived = accepted & self.dropped[host]
        require(not revived, f"after {moment}, {host} accepts {revived} again")

        self.dropped[host] |= self.accepted[host] - accepted
        self.accepted[host] = accepted

    def check_finished(self, copy: str, host: Host) -> None:
        """After `finish`, a host may accept only what that copy holds now."""
        present = held(self.folders[copy])
        acl_tokens = {token for token, kind in self.kinds.items() if kind in ACL_KINDS}

        passwords = [password for password in self.users if password not in present]
        with ThreadPoolExecutor(len(passwords) + 1) as pool:
            answers = list(pool.map(partial(self.logs_in, host), passwords))
        working = {password for password, works in zip(passwords, answers, strict=True) if works}

        retired = (working | self.working_tokens(host) | stored_secrets(host)) - present
        require(retired <= acl_tokens, f"{copy} has finished, but {host} accepts {retired}")

        # Gossip carries a deletion. The tokens that a discarded copy has made were never retired.
        deleted = acl_tokens & (self.past[copy] - present)
        complaint = f"{copy} has finished, but {host} accepts one of {deleted}"
        if retired & deleted:
            eventually(lambda: require(not self.working_tokens(host) & deleted, complaint))

    def working_tokens(self, host: Host) -> set[str]:
        def works(token: str) -> bool:
            kind = self.kinds[token]
            path = "/v1/acl/token/self" if kind in ACL_KINDS else "/metrics"
            status, _ = host.ask(AGENT, "GET", path, token=token)
            if status == 503:
                # A host that has missed a rotation cannot join, and answers only about itself.
                _, said = host.attempt(f"curl -s '{AGENT}/v1/agent/self?token={token}'")
                return "ACL not found" not in said
            require(status in [200, 403], f"{host} answers {status} to the {kind} token")
            return status == 200

        # Refusals take their time, so all tokens are tried at once.
        with ThreadPoolExecutor(len(self.kinds)) as pool:
            answers = list(pool.map(works, self.kinds))
        return {token for token, works in zip(self.kinds, answers, strict=True) if works}

    def logs_in(self, host: Host, password: str) -> bool:
        with network_of(host.pid):
            plain = socket.create_connection((host.address, 6380), PATIENCE)

        # The host may have a certificate of any CA that a copy has ever had.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        with context.wrap_socket(plain) as stream:
            stream.sendall(f"AUTH {self.users[password]} {password}\r\n".encode())
            answer = stream.recv(200)

        require(answer.startswith((b"+OK", b"-WRONGPASS")), f"{host} answers {answer!r}")
        return answer.startswith(b"+OK")


def held(folder: Path) -> set[str]:
    """The secrets that a copy means to be valid."""
    names = ["keyring", "tokens", "redis-users", "authorities.txt"]
    patterns = ["*.token", "next/*.token", *(f"hosts/*/{name}" for name in names)]
    return {word for pattern in patterns for word in words(folder, pattern)}


def stored_secrets(host: Host) -> set[str]:
    listing = "cd /etc/tidings; cat keyring redis-users; grep ^authority authorities.txt"
    return secrets_in(host.run(listing))


def words(folder: Path, pattern: str) -> set[str]:
    return {word for file in folder.glob(pattern) for word in secrets_in(file.read_text())}


def secrets_in(text: str) -> set[str]:
    return {word.removeprefix(">") for word in text.split() if len(word) >= 32}
