"""Takes a cluster from `tidings setup` through a year under load, with the plays of Ansible.

Each play runs twice. Where the manual says `deploy`, deploy.yml runs.
After each step, all data must be there, no earlier secret may work, and the verdict must be OK.
libfaketime moves the clocks of all hosts together.
"""

import json
import re
import shutil
import time
from functools import partial
from pathlib import Path

from tests.harness import Host, add_switches, eventually, peers, require, steps, wait
from tests.store.trials import faketime

from . import enrolled
from .ledger import AGENT, Ledger
from .playbook import Player, bare_hosts, running_version, secret_words
from .production import life_of_cluster

NAMES = ["a", "b", "c", "web-1", "d", "e", "f", "web-2", "app-1", "app-2"]
ADDRESSES = {name: f"10.0.0.{place + 1}" for place, name in enumerate(NAMES)}
TOKENS = ["operator.token", "recovery.token", "metrics.token", "dns.token"]
SECRETS = [*TOKENS, "redis.password", "keyring", "tls-ca.pem"]
VOTER_SECRETS = "keyring,metrics-token,dns-token,recovery-token,redis-password,issuer"
DEPLOY = "deploy.yml -e tidings_package=tidings.deb"
PRODUCTION = life_of_cluster()
ROTATING = [*steps("operating/hosts"), *steps("operating/certificates")]
REQUEST = "openssl req -x509 -newkey rsa:2048 -nodes -days 3650"
COMPANY = f"""set -e; next=cluster/authority/next-tls-ca
    {REQUEST} -subj /O=Company/CN=Root -keyout root.key -out root.pem
    {REQUEST} -subj /DC=com/DC=example/CN=Hosts -CA root.pem -CAkey root.key \\
        -keyout $next.key -out $next.pem
    cat root.pem >> $next.pem"""
CLOCK = Path("clock").resolve()


class Year:
    def __init__(self) -> None:
        CLOCK.write_text("+0d")
        library = shutil.copy(faketime(), Path.cwd())
        variables = f"LD_PRELOAD={library} FAKETIME_TIMESTAMP_FILE={CLOCK} FAKETIME_DISABLE_SHM=1"
        variables += " FAKETIME_CACHE_DURATION=1 DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1"

        self.hosts = bare_hosts(ADDRESSES, variables)
        self.me = Player()
        self.me.inside += variables.split()
        self.began = time.monotonic()
        self.earlier: set[tuple[str, str]] = set()
        self.all_secrets: set[str] = set()
        self.enrolled: list[Host] = []
        self.rotations = 0

        self.me.follow("cp -r")
        self.describe_cluster()
        self.me.play_twice(DEPLOY)
        self.follow(". cluster/env", ". cluster/env")
        self.follow("deploy()", "deploy()")
        self.ledger = Ledger(self.me)

    def describe_cluster(self) -> None:
        self.follow("setup init", "setup init")
        for _, path, text in PRODUCTION:
            if path == "cluster/setup.toml":
                self.me.write(path, f"\n{text}", "a")

        self.follow("setup apply", "setup apply")
        self.follow("mkdir", "web.json")

    def members(self) -> list[str]:
        return self.me.run("ls cluster/hosts").split()

    def type(self, commands: list[tuple[str, str, str]], names: dict[str, str]) -> None:
        """`names` has the hosts that stand for those of the manual."""
        words = names | {ADDRESSES[old]: ADDRESSES[new] for old, new in names.items()}
        for label, command, expected in commands:
            adapted = re.sub(r"[\w.-]+", lambda word: words.get(word[0], word[0]), command)
            if "setup remove" in adapted and label == "replace":
                adapted += " --wiped"  # or else the enrolled hosts would have to be replaced first
            if command.split()[0] == "deploy":
                self.deploy()
            else:
                self.me.steps = [(label, adapted, expected)]
                self.me.follow(adapted)

    def deploy(self) -> None:
        self.me.play_twice(f"{DEPLOY} --skip-tags finish")

    def rotate(self, what: str) -> None:
        self.rotations += 1
        label = f"rotation-{self.rotations}"
        self.me.play_twice(f"rotate.yml -e what={what} -e id={label} -e clients_ready=true")

    def follow(self, first: str, last: str, names: dict[str, str] | None = None) -> None:
        """The commands of the production page from one with these words to one with those."""
        start = next(at for at, step in enumerate(PRODUCTION) if first in step[1])
        end = next(at for at, step in enumerate(PRODUCTION) if at >= start and last in step[1])
        self.type(PRODUCTION[start : end + 1], names or {})

    def do(self, task: str, names: dict[str, str] | None = None) -> None:
        labelled = [step for step in ROTATING if step[0] == task]
        require(labelled, f"the manual has no block with the label {task}")
        self.type(labelled, names or {})

    def check(self, step: str) -> None:
        present = {(name, self.me.read(name)) for name in SECRETS}
        for host in self.running():
            eventually(partial(self.ledger.check, host))
        for name, secret in self.earlier | present:
            works = self.accepts(name, secret)
            require(works == ((name, secret) in present), f"{name} {secret}: accepted is {works}")
        self.earlier |= present

        self.all_secrets |= self.me.secrets()
        for host in self.enrolled:
            eventually(partial(self.check_secrets, host))

        eventually(lambda: self.me.type("tidings status --check --cluster"), 2)
        print(f"{time.monotonic() - self.began:3.0f} s: {step}", flush=True)

    def running(self) -> list[Host]:
        return [self.hosts[name] for name in self.members()] + self.enrolled

    def check_secrets(self, host: Host) -> None:
        """Of all secrets that the folder has ever had, an enrolled host has just these four."""
        names = ["keyring", "dns.token", "metrics.token", "enrol-app.token"]
        expected = {word for name in names for word in secret_words(self.me.read(name))}
        held = enrolled.held(host, self.all_secrets)
        require(held == expected, f"{host} has {held - expected}, and lacks {expected - held}")

    def accepts(self, name: str, secret: str) -> bool:
        hosts = self.running()
        if name in TOKENS:
            path = "/v1/acl/token/self" if name == "dns.token" else "/metrics"
            return any(host.ask(AGENT, "GET", path, token=secret)[0] == 200 for host in hosts)
        if name == "keyring":
            used = json.loads(self.me.type("tidings keyring list --json 2> /dev/null"))
            require(len(used) == 1, f"the members have the keys {used}")
            return any(enrolled.held(host, set(secret_words(secret))) for host in hosts)

        self.me.write("secret", secret)
        redis = "valkey-cli -e --tls --insecure -p 6380 --user app --pass $(cat secret)"
        command = {
            "tls-ca.pem": "curl -sf --cacert secret https://{}:8501/healthz",
            "redis.password": f"LD_PRELOAD= {redis} -h {{}} publish news 1",
        }[name]
        return any(self.me.attempt(command.format(host.address))[0] for host in hosts)

    def replace_hosts(self) -> None:
        for row in ["abcd", "bcde", "cdef"]:
            # The agent that stops may cut off one request.
            with self.ledger.load(failures_max=1):
                self.ledger.change_records(self.hosts[row[0]])
                self.me.fails(f"tidings setup remove cluster {row[0]}", "still votes")
                self.do("replace", dict(zip("abcd", row, strict=True)))
                self.rotate(VOTER_SECRETS)
            self.use_common_user(row[3])
            self.check(f"{row[3]} has replaced {row[0]}, and its secrets are changed")

        with self.ledger.load():
            self.me.type(f"tidings setup add cluster web-2={ADDRESSES['web-2']} --service web")
            self.deploy()
            self.follow("systemctl stop", "deploy")
            self.do("secrets")
        self.check("web-2 has replaced web-1")

    def use_common_user(self, name: str) -> None:
        login = "--user shop --pass $(cat cluster/redis-shop.password) --no-auth-warning"
        redis = f"LD_PRELOAD= valkey-cli --tls --insecure -p 6380 -h {ADDRESSES[name]} {login}"
        printed = self.me.run(f"{redis} set shop:open yes")
        require(printed == "OK", f"{name} answers the common user with {printed}")

    def enrol(self) -> None:
        self.enrolled = [self.hosts["app-1"], self.hosts["app-2"]]
        for host in self.enrolled:
            enrolled.boot(self.me, host)
        self.check("two hosts have enrolled")

    def rotate_without_enrolled_host(self) -> None:
        self.me.run("ssh app-2 systemctl stop")
        with self.ledger.load():
            self.rotate("keyring")

        key = set(secret_words(self.me.read("keyring")))
        require(not enrolled.held(self.hosts["app-2"], key), "app-2 has not missed the rotation")
        self.me.run("ssh app-2 systemctl start")
        self.check("app-2 was off while the keyring changed, and has returned")

    def upgrade(self) -> None:
        # Each voter that stops may cut off one request.
        with self.ledger.load(failures_max=3):
            self.me.play_twice("upgrade.yml -e tidings_package=tidings-new.deb")

        versions = {running_version(self.hosts[name]) for name in self.members()}
        require(versions == {"2"}, f"the hosts run {versions}")
        self.check("all hosts of the folder are upgraded")

    def lose_keys(self) -> None:
        self.me.run("rm -r cluster/authority && mkdir -m 700 cluster/authority")
        self.change_authorities("after the loss of their keys")

    def adopt_company_authority(self) -> None:
        self.me.run(COMPANY)
        self.change_authorities("with a company's intermediate authority")
        require(self.accepts("tls-ca.pem", self.me.run("cat root.pem")), "the chain is incomplete")

    def change_authorities(self, case: str) -> None:
        before = self.authorities()
        with self.ledger.load():
            self.rotate("all")

        require(not before & self.authorities(), "the old authority is still trusted")
        kept = [name for name in SECRETS if (name, self.me.read(name)) in self.earlier]
        require(not kept, f"these are not replaced: {kept}")
        self.check(f"all secrets and both authorities are changed, {case}")

    def authorities(self) -> set[str]:
        return set(
            json.loads(self.me.type("tidings certificates --json 2> /dev/null"))["authorities"]
        )

    def rotate_without_voter(self) -> None:
        """By hand, because the last step may need `--force`."""
        self.me.type("ssh f systemctl stop")
        for what in ["authority", "", ""]:
            step = f"tidings setup rotate cluster {what} --skip f"
            printed = self.me.type(f"{step}; deploy d e web-2 || true")
            require(not re.search("drop .*(policies|external)", printed), printed)

        self.me.type("DEPLOY_FLAGS=--force deploy d e web-2")
        eventually(lambda: self.ledger.check(self.hosts["web-2"]))
        self.me.type("deploy f; tidings setup rotate cluster")
        self.check("the authority is changed while a voter is down")

    def lose_dns_token(self) -> None:
        host = self.hosts["web-2"]
        _, token = host.ask(AGENT, "GET", "/v1/acl/token/self", token=self.me.read("dns.token"))
        self.ledger.ask(host, f"DELETE acl/token/{token['AccessorID']}")
        self.expect("setup rotate FOLDER dns-token")

        self.me.type("tidings setup rotate cluster dns-token")
        repeated = self.me.type("tidings setup rotate cluster dns-token")
        require("at step 1 of 2" in repeated, repeated)
        self.me.fails("tidings setup rotate cluster", "web-2 has not loaded this folder's tokens")
        self.me.type("deploy; tidings setup rotate cluster; tidings setup rotate cluster")
        self.check("the lost token of DNS is replaced")

    def expect(self, words: str) -> None:
        eventually(lambda: self.me.fails(". cluster/env; tidings status --check --cluster", words))

    def let_certificates_expire(self) -> None:
        CLOCK.write_text("+325d")
        self.expect("At f: ")
        self.expect("tidings setup renew")

        CLOCK.write_text("+366d")
        for name in self.members():
            ask = partial(self.hosts[name].ask, AGENT, "GET", "/readyz")
            wait(f"{name} is out", lambda ask=ask: ask()[0] == 503)
        self.follow("setup renew", "deploy")
        self.check("all certificates have expired, and are renewed")

    def lose_disks(self) -> None:
        wipe = "systemctl stop; rm -rf /var/lib/tidings /etc/tidings/*"
        self.me.type(f"for host in {' '.join(NAMES)}; do ssh $host '{wipe}' & done; wait")
        self.enrolled = []

    def restore(self, voters: dict[str, str]) -> None:
        hosts = [self.hosts[name] for name in self.members()]
        wait("all join", lambda: all(host.ask(AGENT, "GET", "/readyz")[0] == 200 for host in hosts))
        self.type(PRODUCTION[-3:], voters)

    def restore_twice(self) -> None:
        voters = dict(zip("abc", "def", strict=True))
        self.me.type(f"tidings --http-addr https://{ADDRESSES['web-2']}:8501 backup monday")
        self.do("all")

        self.lose_disks()
        self.deploy()
        self.restore(voters)
        self.check("the cluster is restored from a backup that is older than its secrets")
        self.enrol()

        self.lose_disks()
        self.me.run("rm -r cluster")
        self.me.before = "set -e"
        self.follow("setup init", "setup init")
        self.deploy()
        self.restore({})
        self.check("the cluster is restored from the backup alone")


def main() -> None:
    add_switches()
    peers.offer("dig", "valkey-cli")
    year = Year()
    with year.ledger.load():
        year.ledger.change_records(year.hosts["web-1"])
        eventually(lambda: require(all(year.ledger.written.values()), "no write has succeeded"))
    year.check("the cluster is founded")

    # Enrolled hosts cannot follow an authority that no trusted key has signed, so they come later.
    year.lose_keys()
    printer = {"Node": "printer", "Address": "192.0.2.200"}
    year.ledger.ask(year.hosts["a"], "PUT catalog/register", printer)
    year.enrol()

    with enrolled.answering_dns(year.hosts["app-1"], "printer.node.consul", printer["Address"]):
        year.rotate_without_enrolled_host()
        year.replace_hosts()
        year.upgrade()
        year.adopt_company_authority()
        year.rotate_without_voter()

    # These two stop DNS on every host. The enrolled ones must recover untouched.
    year.lose_dns_token()
    year.let_certificates_expire()
    year.restore_twice()
    print(f"{len(year.ledger.failures)} of {year.ledger.attempts} writes failed, and none is lost")


main()
