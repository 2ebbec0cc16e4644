"""Follows "Restore after losing all voters" on a cluster from `setup`: signatures, ACLs and TLS.

The cases run in turn on one cluster, whose hosts web-1 and web-2 survive each of them. No command
of the manual gets a second attempt, except for the list of members.
"""

import json
import re
import sys

from tests.guides.production import Operator, install
from tests.harness import CHECKOUT, add_switches, eventually, require, steps, wait_long

NAMES = ["a", "b", "c", "web-1", "web-2", "d", "e", "f"]
ADDRESSES = {name: f"10.0.0.{place}" for place, name in enumerate(NAMES, 1)}
SURVIVORS = ["web-1", "web-2"]
STEPS = list(steps("operating/lost-quorum#restore-after-losing-all-voters"))
RESTORE = "TIDINGS_TOKEN=$(cat cluster/recovery.token) tidings restore monday"
KILL = "kill -9 $(cat /run/tidings.pid); rm -r /run/tidings.pid /run/tidings"


class Site:
    def __init__(self) -> None:
        self.hosts = install(ADDRESSES)
        self.me = Operator()
        self.me.follow("setup init")
        self.me.follow("deploy()")
        for name in SURVIVORS:
            self.me.type(f"tidings setup add cluster {name}={ADDRESSES[name]}")
        self.me.follow(". cluster/env")

    def follow(self, label: str) -> None:
        for step in STEPS:
            if step[0] == label:
                self.me.steps = [step]
                self.me.follow(step[1])

    def meet(self, voters: str) -> None:
        def have_met() -> bool:
            printed = self.me.attempt("\n".join(it[1] for it in STEPS if it[0] == "meet"))[1]
            alive = re.findall(r"(?m)^(\S+) .*\balive\b", printed)
            return {*voters, *SURVIVORS} <= set(alive)

        wait_long("the voters have met the survivors", have_met, pause=0.5)

    def back_up(self) -> None:
        """Then changes keys of each kind and the ACLs."""
        self.me.type("""rm -rf monday
            for key in changed deleted locks/key; do tidings kv put $key saved; done
            tidings store put key saved
            echo 'key "x" { policy = "read" }' | tidings acl policy create deleted --rules -
            tidings backup monday
            for key in changed added locks/key; do tidings kv put $key later; done
            tidings store put key later
            tidings acl policy delete deleted
            tidings kv delete deleted""")
        for name in SURVIVORS:
            wait_long(f"{name} has the last write", lambda it=name: not self.has_key(it, "deleted"))

    def has_key(self, host: str, key: str) -> bool:
        return self.me.status(ADDRESSES[host], f"GET /v1/kv/{key}", self.token()) == 200

    def token(self) -> str:
        return self.me.read("operator.token")

    def empty(self, name: str) -> None:
        """Leaves what a new machine has after the package is installed."""
        self.hosts[name].run(f"""rm -rf /var/lib/tidings /etc/tidings/* /etc/tidings/.[!.]*
            cp {CHECKOUT}/packaging/agent.toml /etc/tidings
            sh {CHECKOUT}/packaging/deb/postinst configure""")

    def destroy(self, names: str) -> None:
        for name in names:
            self.hosts[name].run(KILL)
        for name in names:
            self.empty(name)

    def wait_until_down(self, names: str) -> None:
        def are_down(host: str) -> bool:
            members = f"tidings --http-addr https://{ADDRESSES[host]}:8501 members"
            return not re.search(rf"(?m)^[{names}] .*\b(alive|suspect)\b", self.me.type(members))

        wait_long("the old voters are down", lambda: all(map(are_down, SURVIVORS)), pause=0.5)

    def refuses(self, words: str) -> None:
        self.me.fails(f". cluster/env; {RESTORE} --yes", words)

    def check(self) -> None:
        for name in SURVIVORS:
            there = f"tidings --http-addr https://{ADDRESSES[name]}:8501"
            reads = ["kv get changed", "kv get added", "kv get locks/key", "store get key"]
            found = [self.me.type(f"{there} {read}") for read in reads]
            require(found == ["later", "later", "saved", "saved"], f"{name} has {found}")
            require(not self.has_key(name, "deleted"), f"a deleted key is back at {name}")

        policies = json.loads(self.me.type("tidings acl policy list --json"))
        require("deleted" not in [it["Name"] for it in policies], "a deleted policy is back")
        require(self.me.type("tidings lock locks/job -- echo held") == "held", "no lock is granted")


def stopped(site: Site) -> None:
    """Gossip lists c as left, as it would after `force-leave`."""
    site.back_up()
    site.hosts["c"].run("systemctl stop tidings")
    site.destroy("ab")
    site.me.type("deploy a b")
    site.meet("ab")
    site.refuses("`tidings force-leave c`")

    site.hosts["c"].run("systemctl start tidings")
    site.meet("abc")
    site.refuses("`tidings consensus recover a b c`")
    site.me.type("tidings consensus recover --yes a b c && tidings consensus allow-locks --yes")
    site.refuses("`tidings ring commit --force`")
    site.me.type("tidings ring commit --force")

    found = site.me.type("tidings kv get locks/key; echo; tidings store get key").split()
    require(found == ["later", "later"], f"of the writes that c had, there are {found}")


def same(site: Site) -> None:
    site.back_up()
    site.destroy("abc")
    site.follow("same")
    site.meet("abc")
    advice = "`tidings restore FOLDER --voter a --voter b --voter c`"
    eventually(lambda: site.me.fails(". cluster/env; tidings status --check", advice), 1)
    site.follow("restore")
    site.check()


def late(site: Site) -> None:
    """The restore does not overtake the survivors, which know that a policy was deleted."""
    site.back_up()
    # Without a receipt, the survivors would write the last delete only a moment later.
    site.me.type("tidings kv put added later --receipt all --durable --timeout 30s")
    for name in SURVIVORS:
        site.hosts[name].run(KILL)
    site.destroy("abc")
    site.follow("same")
    refusal = "have not joined: web-1, web-2"
    eventually(lambda: site.me.fails(f". cluster/env; {RESTORE}", refusal), 1)

    for name in SURVIVORS:
        site.hosts[name].run("systemctl start tidings")
    site.follow("restore")
    site.check()


def addresses(site: Site) -> None:
    site.back_up()
    site.destroy("abc")
    for name in "abc":
        old = ADDRESSES[name]
        new = old.replace(".0.0.", ".0.0.2")
        site.hosts[name].run(f"ip address flush dev eth0 && ip address add {new}/24 dev eth0")
        site.me.run(f"""sed -i 's/"{old}"/"{new}"/' cluster/setup.toml""")

    site.wait_until_down("abc")
    site.follow("addresses")
    site.meet("abc")
    site.follow("restore")
    site.check()


def names(site: Site) -> None:
    site.back_up()
    site.hosts["c"].run("systemctl stop tidings")
    site.destroy("ab")
    site.wait_until_down("abc")
    site.follow("names")
    site.meet("def")
    site.refuses("`tidings force-leave a && tidings force-leave b && tidings force-leave c`")
    site.follow("replace")
    site.check()


CASES = {case.__name__: case for case in [stopped, same, late, addresses, names]}


def main() -> None:
    chosen = sys.argv[1:] or list(CASES)
    require(set(chosen) <= CASES.keys(), f"the cases are {', '.join(CASES)}")

    add_switches()
    site = Site()
    for name, case in CASES.items():
        if name in chosen:
            case(site)
            print(f"ok {name}", flush=True)


if __name__ == "__main__":
    main()
