"""Three voters with a store and signatures, whose files and backups become a fixture.

crates/agent/tests/agent/releases/cluster.rs expects what is written here.
"""

import json
import random
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.harness import LONG_PATIENCE, Agent, require, wait_long

from .agent import launch

STORE, CONSENSUS = "/v1/tidings/store", "/v1/tidings/consensus"
ROLES = "--role voter --role store --role publisher --role administrator"
CENTURY = "36500d"  # the longest lifetime of a certificate


class Cluster:
    def __init__(self, binary: str, folder: Path) -> None:
        self.binary, self.folder = binary, folder
        issues = [f"issue {name} {ROLES} --service * --ttl {CENTURY}" for name in "abcd"]
        for words in ["init", *issues, "revoke d"]:
            subprocess.run([binary, "authority", *words.split()], cwd=folder, check=True)
        subprocess.run([binary, "keyring", "add", "keyring"], cwd=folder, check=True)
        self.a = self.start("a")
        self.b, self.c = (self.start(name, "--join", self.a.gossip) for name in "bc")

    def start(self, name: str, *more: str) -> Agent:
        flags = "--voter --strong locks/ --store --keyring keyring --protect config"
        flags += f" --signatures require --certificate {name}.cert --authorities authorities.txt"
        return launch(self.binary, self.folder / name, *flags.split(), *more)

    def fill(self) -> None:
        for agent in [self.a, self.b, self.c]:
            agent.wait_until_ready(LONG_PATIENCE)
        self.a.run("status --wait")
        self.a.run("consensus init a b c")
        self.a.run("ring commit")
        self.sign()
        self.write_strong_keys("early")
        self.fill_log()
        self.write_strong_keys("late")
        self.write_store("early")
        self.collect_tombstone()
        self.fill_tables()
        self.write_store("late")

    def sign(self) -> None:
        source = self.folder / "config"
        source.mkdir()
        (source / "limit").write_text("250")
        self.a.run("publish config config")
        shutil.rmtree(source)
        self.a.run("kv put plain value")
        self.a.send("PUT", "/v1/agent/service/register", {"Name": "web", "Port": 80})
        external = {"Node": "db", "Address": "192.0.2.1", "Service": {"Service": "db", "Port": 54}}
        self.a.send("PUT", "/v1/catalog/register", external)

    def write_strong_keys(self, age: str) -> None:
        """The early keys end up in the snapshot of the log, and the late ones in its entries."""
        endless = {"Name": age, "NodeChecks": [], "Checks": [], "LockDelay": "1s"}
        session = json.loads(self.a.send("PUT", "/v1/session/create", endless))["ID"]
        acquired = self.a.send("PUT", f"/v1/kv/locks/{age}/held?acquire={session}", "holder")
        require(acquired.strip() == "true", "the lock is not granted")
        self.a.send("PUT", f"/v1/kv/locks/{age}/key?flags=7", "value")
        self.a.run(f"kv put locks/{age}/deleted value")
        self.a.run(f"kv delete locks/{age}/deleted")

    def fill_log(self) -> None:
        for _ in range(40):
            if all((self.folder / name / "consensus.snapshot").exists() for name in "abc"):
                return
            with ThreadPoolExecutor(32) as pool:
                list(
                    pool.map(lambda _: self.a.send("PUT", "/v1/kv/locks/filler", "x"), range(1000))
                )
        raise SystemExit("FAILED: the voters have made no snapshot")

    def write_store(self, age: str) -> None:
        """The early keys end up in tables, and the late ones in the journal."""
        self.a.send("PUT", f"{STORE}/{age}/bytes?w=3", bytes(range(256)))
        self.a.send("PUT", f"{STORE}/{age}/century?w=3&ttl={CENTURY}", "value")
        self.a.send("PUT", f"{STORE}/{age}/deleted?w=3", "value")
        self.a.send("PUT", f"{STORE}/{age}/prolonged?w=3&ttl=1h", "value")
        self.change(self.b, f"{age}/prolonged", {"do": "expire", "with": CENTURY})
        for agent, name in [(self.a, "a"), (self.b, "b")]:
            self.change(agent, f"{age}/counter", {"do": "add", "with": 21})
            self.change(agent, f"{age}/set", {"do": "insert", "with": [name, "removed"]})
            for field in [name, "removed"]:
                self.change(agent, f"{age}/hash", {"do": "assign", "field": field, "with": name})
        self.change(self.a, f"{age}/set", {"do": "remove", "with": "removed"})
        self.change(self.a, f"{age}/hash", {"do": "remove-field", "field": "removed"})

    def change(self, agent: Agent, key: str, edit: dict[str, object]) -> None:
        agent.send("PATCH", f"{STORE}/{key}?w=3", edit)

    def collect_tombstone(self) -> None:
        """Only a fence then keeps the key in `outdated-store` from returning."""
        self.a.send("PUT", f"{STORE}/collected?w=3", "value")
        self.c.stop()
        shutil.copytree(self.folder / "c/store", self.folder / "outdated-store")
        self.c = self.start("c", "--join", self.a.gossip)
        wait_long("all members answer", lambda: self.tombstones() == [0, 0, 0])
        self.a.send("DELETE", f"{STORE}/collected")
        wait_long("the tombstone is counted", lambda: 1 in self.tombstones())
        wait_long("the tombstone is collected", lambda: self.tombstones() == [0, 0, 0])

    def tombstones(self) -> list[int]:
        members = json.loads(self.a.send("GET", "/v1/tidings/ring"))["members"]
        reports = [member["report"] for member in members]
        return [report["tombstones"] for report in reports if report and report["ready"]]

    def fill_tables(self) -> None:
        """Writes until the first journals are gone. The engine cannot compress the value, but gzip
        finds its repetitions."""
        value = random.Random(0).randbytes(30_000)
        journals = [self.folder / name / "store/records/0.jnl" for name in "abc"]
        for _ in range(5000):
            self.a.send("PUT", f"{STORE}/filler?w=3", value)
            if not any(journal.exists() for journal in journals):
                break
        else:
            raise SystemExit("FAILED: the first journals stay")
        self.a.send("PUT", f"{STORE}/filler?w=3", "x")

    def finish(self) -> None:
        """c crashes and misses two deletes, whose tombstones therefore stay."""
        self.a.send("PUT", f"{STORE}/expired?w=3&ttl=1s", "value")
        self.c.kill()
        for age in ["early", "late"]:
            self.a.send("DELETE", f"{STORE}/{age}/deleted")
        wait_long("the log has a leader", lambda: '"leader":"' in self.a.send("GET", CONSENSUS))
        for kind, words in [("consensus", "consensus"), ("store", "store"), ("snapshot", "kv")]:
            self.a.run(f"{words} backup {kind}.backup")
        self.b.stop()
        self.a.stop()
        (self.folder / "authority.key").unlink()
        (self.folder / "written").write_text(str(int(time.time())))

    def close(self) -> None:
        for agent in [self.a, self.b, self.c]:
            agent.kill()
