"""Two copies of one folder apply, rotate and deploy in a random order, and some runs are killed.

Their operators also forget `unpack`, leave hosts out, and use `--force`, also with the files of an
earlier deployment.
"""

import random
import shlex
from collections import Counter
from functools import partial

from tests.harness import Host, eventually, require, wait

from .ledger import AGENT
from .production import Operator
from .witness import Witness

COPIES = ["ours", "theirs"]
ROTATIONS = ["keyring", "recovery-token,redis-password", "metrics-token,dns-token", "all"]
ROTATIONS += ["authority", "authority"]
ACTIONS = ["deploy", "rotate", "apply", "renew", "share", "share", "restart"]
ACTIONS += ["users", "users", "pull", "force", "force", "stop"]
ORDERLY_SHARE = 0.6
KILLED_SHARE = 0.2
SKIPPING_SHARE = 0.3
FORCED_SHARE = 0.2
REVERTED_SHARE = 0.5
APPLY = "tidings setup apply cluster"
FINISH = "tidings setup finish cluster --timeout 0s"


class Rivals:
    """`cluster/setup.toml` must have a tag `team`, and end with the section `[redis_users]`."""

    def __init__(self, me: Operator, hosts: dict[str, Host], seed: int) -> None:
        self.me, self.hosts, self.dice = me, hosts, random.Random(seed)
        self.outcomes: Counter[str] = Counter()
        self.stopped: set[str] = set()
        self.skipped = ""  # the host that the last deployment has left out
        self.earlier: list[str] = []  # the files of each step that was deployed, as Git has them

        creation = ". cluster/env; tidings acl token create --policy global-management"
        self.token = me.type(creation).split()[-1]
        me.run("for copy in ours theirs; do mkdir $copy && cp -a cluster $copy; done")
        self.folders = {copy: me.directory / copy / "cluster" for copy in COPIES}
        self.witness = Witness(self.folders, list(hosts.values()))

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
            if action in ["deploy", "force", "users", "stop"]:
                self.outcomes[f"finish {self.finish(copy)}"] += 1

        self.recover()
        retired = len(self.witness.kinds | self.witness.users)
        print(f"{retired} tokens and passwords were tried:", *sorted(self.outcomes.items()))

    def take(self, action: str, copy: str, number: int) -> str:
        match action:
            case "share":
                return self.share()
            case "pull":
                return self.pull(copy, number)
            case "force":
                return self.force(copy, self.some_hosts())
            case "stop":
                return self.stop_or_start()
            case "restart":
                self.restart(self.dice.choice(self.running()))
                return "done"
            case "deploy":
                return self.deploy(copy)
            case "rotate":
                return self.risk(copy, self.rotation(copy), 0.3)
            case "renew":
                return self.risk(copy, "tidings setup renew cluster", 0.3)
            case "users":
                return self.risk(copy, f"{replace_user(number)}; {APPLY}", 0.3)
            case _:
                retag = f"sed -i 's/^team = .*/team = \"{number}\"/' cluster/setup.toml"
                return self.risk(copy, f"{retag}; {APPLY}", 0.3)

    def deploy(self, copy: str) -> str:
        names = self.some_hosts()
        outcome = self.risk(copy, f"deploy {' '.join(names)}", 1)
        if outcome != "done":
            return outcome

        step = self.read(copy, "history.txt").splitlines()[-1].split()[1]
        folder = f"step-{step}"
        if folder in self.earlier:
            return outcome

        self.me.run(f"mkdir -p {folder}/cluster && cp -a {copy}/cluster/hosts {folder}/cluster")
        if self.earlier and self.dice.random() < REVERTED_SHARE:
            self.revert(self.dice.choice(self.earlier[-2:]), copy, names)
        self.earlier.append(folder)
        return outcome

    def revert(self, folder: str, copy: str, names: list[str]) -> None:
        """Two copies alone hardly ever stand at different steps of the same rotation."""
        self.outcomes[f"revert {self.force(folder, names)}"] += 1
        self.force(copy, names)

    def rotation(self, copy: str) -> str:
        is_rotating = "[rotation]" in self.read(copy, "state.toml")
        what = "" if is_rotating else self.dice.choice(ROTATIONS)
        skip = f"--skip {self.skipped}" if self.skipped else ""
        force = "--force" if self.dice.random() < FORCED_SHARE else ""
        return f"tidings setup rotate cluster {what} {skip} {force}"

    def some_hosts(self) -> list[str]:
        """All but one that is stopped, or that is sometimes left out although it runs."""
        self.skipped = next(iter(self.stopped), "")
        if not self.stopped and self.dice.random() < SKIPPING_SHARE:
            self.skipped = self.dice.choice(list(self.hosts))
        return [name for name in self.hosts if name != self.skipped]

    def risk(self, copy: str, command: str, usual_seconds: float) -> str:
        is_killed = self.dice.random() < KILLED_SHARE
        seconds = self.dice.uniform(0.02, usual_seconds) if is_killed else 100
        return self.attempt(copy, command, seconds)

    def attempt(self, copy: str, command: str, seconds: float = 100) -> str:
        script = shlex.quote(f"{self.me.before}\ncd {copy}\n{command}")
        _, printed = self.me.attempt(f"timeout -s KILL {seconds:.3f} bash -c {script}; echo $?")

        status = printed.splitlines()[-1]
        if status in ["0", "137"]:
            return "done" if status == "0" else "killed"
        if "a rotation or a revocation that" in printed:
            return "stale"
        if "secrets that this folder lacks" in printed:
            return "lacks secrets"
        return "names a host" if "run `deploy " in printed else "refused"

    def finish(self, copy: str) -> str:
        outcome = self.attempt(copy, FINISH)
        if outcome == "done":
            for name in self.running():
                self.witness.check_finished(copy, self.hosts[name])
        return outcome

    def force(self, copy: str, names: list[str]) -> str:
        for name in names:
            self.witness.excuse(self.hosts[name])

        outcome = self.attempt(copy, f"DEPLOY_FLAGS=--force deploy {' '.join(names)}")
        self.witness.check_authorities(f"forcing {copy}")
        return outcome

    def pull(self, copy: str, number: int) -> str:
        """The other copy adds a user. This one gets the new `setup.toml`, and forgets `unpack`."""
        other = other_than(copy)
        self.me.type(f"cd {other}; {replace_user(number)}; {APPLY}")
        inventory = self.folders[copy] / "setup.toml"
        own = inventory.read_text()
        inventory.write_text(self.read(other, "setup.toml"))

        command = self.dice.choice([APPLY, "tidings setup renew cluster", self.rotation(copy)])
        outcome = self.attempt(copy, command)
        password = self.folders[copy] / f"redis-user{number}.password"
        require(not password.exists(), f"`{command}` has made a second password in {copy}")

        inventory.write_text(own)
        return outcome

    def share(self) -> str:
        """The copy that all hosts accept replaces the other. Without one, the first is forced."""
        latest = [host.run("tail -n 1 /etc/tidings/history.txt") for host in self.hosts.values()]
        for copy in COPIES:
            if all(step in self.read(copy, "history.txt") for step in latest):
                self.replace_other(copy)
                return "done"

        # A host refuses even `--force` if the files would cost it the ACLs.
        self.start_stopped()
        for copy in COPIES:
            self.me.type(f"cd {copy}; {APPLY}")
            if self.force(copy, list(self.hosts)) == "done":
                self.replace_other(copy)
                return "forced"
        return "refused"

    def replace_other(self, winner: str) -> None:
        loser = other_than(winner)
        self.me.run(f"rm -r {loser} && cp -a {winner} {loser}")
        self.witness.past[loser] = set(self.witness.past[winner])

    def recover(self) -> None:
        """Whatever has happened, one copy must bring all hosts up to date, with the ACLs intact."""
        self.start_stopped()
        require(self.share() != "refused", "the hosts take neither copy")
        self.me.type(f"cd {COPIES[0]}; {APPLY}")
        require(self.force(COPIES[0], list(self.hosts)) == "done", "a host refuses the last copy")

        for name in self.hosts:
            self.restart(name)
        eventually(lambda: require(self.finish(COPIES[0]) == "done", "`finish` fails"), 2)
        for name in self.hosts:
            wait(f"{name} knows the program's token", partial(self.knows_token, name))

    def stop_or_start(self) -> str:
        if self.stopped:
            self.start_stopped()
            return "ended"

        name = self.dice.choice(list(self.hosts))
        self.hosts[name].run("systemctl stop tidings")
        self.stopped.add(name)
        return "done"

    def start_stopped(self) -> None:
        while self.stopped:
            self.restart(self.stopped.pop())

    def restart(self, name: str) -> None:
        """A host that has missed a rotation is cut off, and never becomes ready."""
        host = self.hosts[name]
        host.run("systemctl restart --no-block tidings")
        wait(f"{name} runs", lambda: host.ask(AGENT, "GET", "/healthz")[0] == 200)

    def running(self) -> list[str]:
        return [name for name in self.hosts if name not in self.stopped]

    def read(self, copy: str, name: str) -> str:
        return (self.folders[copy] / name).read_text()

    def knows_token(self, name: str) -> bool:
        return self.hosts[name].ask(AGENT, "GET", "/v1/acl/token/self", token=self.token)[0] == 200

    def check(self, moment: str) -> None:
        self.witness.note_secrets()
        self.witness.check_authorities(moment)
        for name, host in self.hosts.items():
            _, printed = host.attempt("tidings validate /etc/tidings/agent.toml")
            require("error:" not in printed, f"after {moment}, {name} could not start: {printed}")

        for name in self.running():
            self.witness.check_revival(self.hosts[name], moment)
        wait(
            f"a host knows the program's token after {moment}",
            lambda: any(map(self.knows_token, self.running())),
        )


def other_than(copy: str) -> str:
    [other] = set(COPIES) - {copy}
    return other


def replace_user(number: int) -> str:
    line = f'user{number} = "~* +@all -@admin"'
    return f"sed -i '/^user/d' cluster/setup.toml; echo '{line}' >> cluster/setup.toml"
