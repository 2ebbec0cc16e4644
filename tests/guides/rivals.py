"""Two copies of one folder apply, rotate and deploy in a random order, and some runs are killed."""

import random
import shlex
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from tests.harness import Host, require, wait

from .production import Operator

COPIES = ["ours", "theirs"]
ROTATIONS = ["keyring", "recovery-token,redis-password", "metrics-token,dns-token", "all"]
ACTIONS = ["deploy", "rotate", "apply", "renew", "share", "share", "restart"]
ORDERLY_SHARE = 0.6
KILLED_SHARE = 0.25
AGENT = "127.0.0.1:8500"


class Rivals:
    def __init__(self, me: Operator, hosts: dict[str, Host], seed: int) -> None:
        self.me, self.hosts, self.dice = me, hosts, random.Random(seed)
        self.outcomes: Counter[str] = Counter()
        self.tokens: set[tuple[str, str]] = set()
        # By host: the secrets that it has accepted at the last look, and those that it has dropped.
        self.accepted: dict[str, set[str]] = {name: set() for name in hosts}
        self.retired: dict[str, set[str]] = {name: set() for name in hosts}
        me.run("for copy in ours theirs; do mkdir $copy && cp -a cluster $copy; done")

    def run(self, count: int) -> None:
        copy, action = COPIES[0], "deploy"
        self.check("the start")
        for number in range(count):
            # Mostly one copy rotates and deploys in turn, or no rotation would ever end.
            if self.dice.random() < ORDERLY_SHARE:
                action = "rotate" if action == "deploy" else "deploy"
            else:
                copy = self.dice.choice(COPIES)
                action = self.dice.choice(ACTIONS)

            outcome = self.take(action, copy, number)
            self.outcomes[f"{action} {outcome}"] += 1
            self.check(f"step {number}, {action} in {copy}")

        for name in self.hosts:
            self.restart(name)
        retired = len(set().union(*self.retired.values()))
        print(
            f"{retired} secrets were retired, and none came back:", *sorted(self.outcomes.items())
        )

    def take(self, action: str, copy: str, number: int) -> str:
        if action == "share":
            return self.share()
        if action == "restart":
            self.restart(self.dice.choice(list(self.hosts)))
            return "done"

        is_rotating = "[rotation]" in self.read(copy, "state.toml")
        what = "" if is_rotating else self.dice.choice(ROTATIONS)
        retag = f"sed -i 's/^team = .*/team = \"{number}\"/' cluster/setup.toml"
        command = {
            "deploy": "deploy",
            "rotate": f"tidings setup rotate cluster {what}",
            "renew": "tidings setup renew cluster",
            "apply": f"{retag}; tidings setup apply cluster",
        }[action]

        is_killed = self.dice.random() < KILLED_SHARE
        seconds = self.dice.uniform(0.02, 1 if action == "deploy" else 0.3) if is_killed else 100
        script = shlex.quote(f"{self.me.before}\ncd {copy}\n{command}")
        _, printed = self.me.attempt(f"timeout -s KILL {seconds:.3f} bash -c {script}; echo $?")

        if printed.endswith("137"):
            return "killed"
        if "a rotation or a revocation that" in printed:
            return "stale"
        return "done" if printed.endswith("\n0") else "refused"

    def share(self) -> str:
        """The copy that all hosts accept replaces the other. Without one, the first is forced."""
        latest = [host.run("tail -n 1 /etc/tidings/history.txt") for host in self.hosts.values()]
        current = [
            copy
            for copy in COPIES
            if all(step in self.read(copy, "history.txt") for step in latest)
        ]

        winner = (current or COPIES)[0]
        [loser] = set(COPIES) - {winner}
        self.me.run(f"rm -r {loser} && cp -a {winner} {loser}")
        if not current:
            self.me.type(f"cd {winner}; tidings setup apply cluster; DEPLOY_FLAGS=--force deploy")
        return "done" if current else "forced"

    def restart(self, name: str) -> None:
        host = self.hosts[name]
        host.run("systemctl restart tidings")
        wait(f"{name} is ready", lambda: host.ask(AGENT, "GET", "/readyz")[0] == 200)

    def read(self, copy: str, name: str) -> str:
        return (self.me.directory / copy / "cluster" / name).read_text()

    def check(self, moment: str) -> None:
        for kind in ["recovery", "metrics", "dns", "operator"]:
            files = [
                file
                for copy in COPIES
                for file in self.me.directory.glob(f"{copy}/**/{kind}.token")
            ]
            self.tokens |= {(kind, file.read_text().strip()) for file in files}

        for name, host in self.hosts.items():
            _, printed = host.attempt("tidings validate /etc/tidings/agent.toml")
            require("error:" not in printed, f"after {moment}, {name} could not start: {printed}")

            accepted = self.secrets_of(host)
            revived = accepted & self.retired[name]
            require(not revived, f"after {moment}, {name} accepts {revived} again")
            self.retired[name] |= self.accepted[name] - accepted
            self.accepted[name] = accepted

    def secrets_of(self, host: Host) -> set[str]:
        """The tokens that work at a host, and the keys and passwords in its files."""
        paths = {"dns": "/v1/acl/token/self", "operator": "/v1/acl/token/self"}

        def works(known: tuple[str, str]) -> bool:
            kind, token = known
            status, _ = host.ask(AGENT, "GET", paths.get(kind, "/metrics"), token=token)
            require(status in [200, 403], f"{host} answers {status} to the {kind} token")
            return status == 200

        # Refusals take their time, so all tokens are tried at once.
        tokens = list(self.tokens)
        with ThreadPoolExecutor(len(tokens)) as pool:
            working = {
                token
                for (_, token), does in zip(tokens, pool.map(works, tokens), strict=True)
                if does
            }

        stored = host.run(
            "cd /etc/tidings; cat keyring redis-users; grep ^authority authorities.txt"
        )
        return working | {word for word in stored.split() if len(word) >= 32}
