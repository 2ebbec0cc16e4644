"""Follows docs/operating/lost-cluster.md with real agents: tests/store/run restoring [CASE...]

Each case has its own cluster on loopback. They run at once, because most of their time goes into
waiting until tombstones are collected.
"""

import json
import re
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from tests.harness import LONG_PATIENCE, Cluster, request, require, steps, wait_long
from tests.store import disks

COMMANDS = [command for _, command, _ in steps("operating/lost-cluster")]
MEMBER = ["--voter", "--store"]
CONSENSUS = "/v1/tidings/consensus"
KEYS = 100
followed: set[str] = set()


class Members(Cluster):
    """The voters a, b and c with a store. Clients and commands use the agent d."""

    def __init__(self, stack: ExitStack, flags_of_d: Iterable[str] = ()) -> None:
        super().__init__()
        stack.enter_context(self)
        self.folder = Path(tempfile.mkdtemp(dir=Path.cwd()))
        for name, flags in zip("abcd", [MEMBER, MEMBER, MEMBER, flags_of_d], strict=True):
            self.add(name, *flags, "--strong", "locks/")
        self.run("tidings status --wait")

    def found(self) -> None:
        self.run("tidings consensus init a b c")
        self.run("tidings ring commit")
        self.write_store("kept")
        self.ask("PUT", "/v1/kv/plain", "early")
        self.ask("PUT", "/v1/kv/locks/key", "early")

    def attempt(self, command: str, through: str = "d") -> tuple[int, str]:
        done = self.agents[through].attempt(command.removeprefix("tidings "), cwd=self.folder)
        return done.returncode, done.stdout + done.stderr

    def run(self, command: str, through: str = "d") -> None:
        """Repeats a command that says so, as one does when an election is slow."""
        for _ in range(5):
            status, printed = self.attempt(command, through)
            if status == 0 or not re.search("outcome unknown|so repeat it", printed):
                break
            if saved := re.search('saved the copy of .* to "(.*)"', printed):
                command += f" --from {saved[1]}"
        require(status == 0, f"{command}\n{printed}")

    def follow(self, first: str, count: int = 1, through: str = "d") -> None:
        """Runs the first command of the page that has these words, and those after it."""
        at = next(n for n, command in enumerate(COMMANDS) if first in command)
        for command in COMMANDS[at : at + count]:
            self.run(command, through)
            followed.add(command)

    def answer(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        """On a busy machine a quorum can be late. Every request here is safe to repeat."""
        deadline = time.monotonic() + LONG_PATIENCE / 4
        while True:
            status, text = request(self.agents["d"].http, method, path, body)
            if status < 500 or time.monotonic() > deadline:
                return status, text
            time.sleep(0.2)

    def ask(self, method: str, path: str, body: object = None) -> Any:
        status, text = self.answer(method, path, body)
        require(status == 200, f"{method} {path}: {status} {text}")
        return json.loads(text)

    def write_store(self, kind: str) -> None:
        """The keys with one number share a partition."""
        for n in range(KEYS):
            self.ask("PUT", f"/v1/tidings/store/%7B{n}%7D{kind}?w=3", f"{kind} {n}")

    def delete_and_collect(self, kind: str) -> None:
        for n in range(KEYS):
            self.ask("DELETE", f"/v1/tidings/store/%7B{n}%7D{kind}")
        wait_long("tombstones are counted", lambda: any(it["tombstones"] for it in self.reports()))

        def are_collected() -> bool:
            return all(it.get("tombstones") == 0 for it in self.reports())

        wait_long("the tombstones are collected", are_collected, pause=1)

    def reports(self) -> list[dict[str, Any]]:
        return [it["report"] or {} for it in self.ask("GET", "/v1/tidings/ring")["members"]]

    def expect_store(self, kind: str, is_there: Callable[[int], bool] = lambda _: True) -> None:
        for n in range(KEYS):
            status, text = self.answer("GET", f"/v1/tidings/store/%7B{n}%7D{kind}")
            is_right = (status, text) == (200, f"{kind} {n}") if is_there(n) else status == 404
            require(is_right, f"the key {n} of `{kind}`: {status} {text}")

    def expect_key(self, key: str, value: str) -> None:
        found = self.answer("GET", f"/v1/kv/{key}?raw")
        require(found == (200, value), f"{key} is {found}, and not {value}")

    def lock(self) -> int:
        """Returns the index of the write, which is the fencing token."""
        session = self.ask("PUT", "/v1/session/create", {"NodeChecks": [], "Checks": []})["ID"]
        require(self.ask("PUT", f"/v1/kv/locks/held?acquire={session}"), "no lock is granted")
        return int(self.ask("GET", "/v1/kv/locks/held")[0]["ModifyIndex"])

    def snapshot(self, names: str) -> None:
        for name in names:
            agent = self.agents[name]
            disks.snapshot(agent.process.process, agent.data, self.folder / name)

    def restore(self, names: str) -> None:
        """Steps 2 to 5 of "Restore all hosts", without the last command. c has the latest log."""
        self.kill(names)
        for name in names:
            disks.roll_back(self.agents[name].data, self.folder / name)
            self.agents[name].flags.append("--store-assume-restored")
        self.start("c" if "c" in names else "")
        self.follow("recover --yes c", through="c")
        self.start(names.replace("c", ""))

        def are_spares() -> bool:
            voters = self.ask("GET", CONSENSUS)["voters"]
            spares = {it["name"] for it in voters if it["role"] == "spare" and not it["trouble"]}
            return spares >= set(names) & set("ab")

        wait_long("the former voters are spares", are_spares, pause=0.5)

    def start(self, names: str) -> None:
        for name in names:
            self.agents[name].join = None  # it remembers its peers
            self.agents[name].start()

        def are_alive() -> bool:
            members = json.loads(self.agents["c"].get("/v1/tidings/members")[1])
            return set(names) <= {it["name"] for it in members if it["status"] == "alive"}

        wait_long("the agents have met", are_alive)

    def wait_for_store(self) -> None:
        def is_ok() -> bool:
            return all(it.get("ready") and not it["to_copy"] for it in self.reports())

        wait_long("all members of the store are ok", is_ok, pause=0.5)
        self.follow("ring status")

    def expect_new_log(self, token: int) -> None:
        require(self.ask("GET", "/v1/session/list") == [], "a session has survived")
        self.ask("PUT", "/v1/kv/locks/new", "value")
        index = self.ask("GET", "/v1/kv/locks/new")[0]["ModifyIndex"]
        require(index > token, f"the index {index} is not above the token {token}")


def one_moment(stack: ExitStack) -> None:
    """d has no store and keeps running, so it knows of a collection that no owner remembers."""
    cluster = Members(stack)
    cluster.found()
    cluster.snapshot("abc")
    cluster.write_store("deleted")
    cluster.ask("PUT", "/v1/kv/plain", "late")
    token = cluster.lock()
    cluster.delete_and_collect("deleted")
    cluster.expect_store("kept")
    cluster.restore("abc")
    cluster.follow("voters set a b c")
    for _ in range(2):  # the first reads tell the owners what d knows
        for n in range(KEYS):
            cluster.agents["d"].get(f"/v1/tidings/store/%7B{n}%7Dkept")
        cluster.wait_for_store()
    cluster.expect_store("kept")
    cluster.expect_store("deleted", lambda _: False)
    cluster.expect_key("plain", "late")
    cluster.expect_key("locks/key", "early")
    cluster.expect_new_log(token)


def different_moments(stack: ExitStack) -> None:
    """d is a fourth member, whose snapshot is one collection later than the others."""
    cluster = Members(stack, ["--store"])
    cluster.found()
    cluster.write_store("deleted")
    cluster.snapshot("ab")
    cluster.ask("PUT", "/v1/kv/locks/key", "late")
    token = cluster.lock()

    def have_applied_all() -> bool:
        return len({it["applied"] for it in cluster.ask("GET", CONSENSUS)["voters"]}) == 1

    wait_long("c has the whole log", have_applied_all)
    cluster.snapshot("c")
    cluster.delete_and_collect("deleted")
    cluster.snapshot("d")
    cluster.restore("abcd")
    cluster.follow("voters set a b c")

    def has_lost_the_delete(n: int) -> bool:
        owners = cluster.ask("GET", f"/v1/tidings/ring/owners/%7B{n}%7D")["owners"]
        return all(owner["name"] != "d" for owner in owners)

    cluster.wait_for_store()
    cluster.expect_store("kept")
    cluster.expect_store("deleted", has_lost_the_delete)
    cluster.expect_key("locks/key", "late")
    cluster.expect_new_log(token)


def lost_host(stack: ExitStack) -> None:
    """a is rolled back, and b is lost before a has caught up."""
    cluster = Members(stack)
    cluster.found()
    cluster.write_store("deleted")
    cluster.snapshot("a")
    cluster.write_store("late")
    token = cluster.lock()
    cluster.delete_and_collect("deleted")
    cluster.kill("b")
    cluster.restore("a")

    def names_the_command() -> bool:
        cluster.agents["d"].get("/v1/tidings/store/%7B0%7Dkept")
        status, printed = cluster.attempt("tidings ring status")
        return status == 1 and "`tidings ring commit --remove b --force`" in printed

    wait_long("`ring status` fails and names the command", names_the_command, pause=1)
    cluster.follow("force-leave b", 3)
    cluster.wait_for_store()
    cluster.expect_store("kept")
    cluster.expect_store("late")
    cluster.expect_store("deleted", lambda _: False)
    cluster.expect_new_log(token)


def late_host(stack: ExitStack) -> None:
    """b has the latest writes and returns last. No fence tells a and c of their restore."""
    cluster = Members(stack)
    cluster.found()
    cluster.snapshot("ac")
    cluster.write_store("late")
    cluster.kill("b")
    cluster.restore("ac")
    status, text = cluster.agents["d"].get("/v1/tidings/store/%7B0%7Dlate")
    require(status >= 500, f"the restored owners answer without b: {status} {text}")
    cluster.start("b")
    cluster.wait_for_store()
    cluster.kill("b")
    cluster.expect_store("late")


def backups(stack: ExitStack) -> None:
    """A new cluster takes the backups of another, and then loses the files of all its voters."""
    with ExitStack() as earlier:
        old, cluster = Members(earlier), Members(stack)
        old.found()
        token = old.lock()
        old.follow("tidings backup")
        shutil.copytree(old.folder, cluster.folder, dirs_exist_ok=True)
    cluster.follow("tidings restore")
    cluster.expect_store("kept")
    cluster.expect_key("plain", "early")
    cluster.expect_key("locks/key", "early")
    cluster.expect_new_log(token)

    cluster.kill("abc")
    for name in "abc":
        (cluster.agents[name].data / "consensus.redb").unlink()
    cluster.start("abc")
    cluster.follow("--empty", 2)
    cluster.expect_key("locks/key", "early")
    cluster.expect_new_log(token)
    cluster.wait_for_store()
    cluster.expect_store("kept")


CASES = {it.__name__: it for it in [one_moment, different_moments, lost_host, late_host, backups]}


def passes(name: str) -> bool:
    began = time.monotonic()
    with ExitStack() as stack:
        try:
            CASES[name](stack)
        except SystemExit as failure:
            print(f"{name}: {failure}", flush=True)
            return False
    print(f"ok {name} ({time.monotonic() - began:.0f} s)", flush=True)
    return True


def main() -> None:
    names = sys.argv[1:] or list(CASES)
    require(set(names) <= CASES.keys(), f"the cases are {', '.join(CASES)}")
    with ThreadPoolExecutor(len(names)) as pool:
        results = list(pool.map(passes, names))
    require(all(results), "docs/operating/lost-cluster.md")
    untested = set(COMMANDS) - followed
    require(sys.argv[1:] or not untested, f"no case runs {untested}")


if __name__ == "__main__":
    main()
