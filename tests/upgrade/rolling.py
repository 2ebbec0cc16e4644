"""Upgrades a running cluster from the previous release, one agent at a time.

It upgrades all agents but one, downgrades them, upgrades all, and restarts each, while clients compete with ordered commands.
A second cluster runs without encryption and signatures.

The previous release is the commit in release/previous, which is built once into the user's cache folder, or the
binary in PREVIOUS_BIN. Clients write keys, use the store and take turns with a lock all the time. After each step, every
agent must have every acknowledged write, under its old identity, and must have reported no damage.
"""

import concurrent.futures
import itertools
import json
import re
import signal
import subprocess
import tempfile
import threading

from tests.upgrade.building import previous as previous_release
from tests.upgrade.contenders import Contenders
from tests.upgrade.documents import check_documents
from tests.upgrade.elections import check_elections
from tests.upgrade.ordering import Ordering
from tests.upgrade.power import check_power_cuts
from tests.upgrade.sites import check_sites
from tests.store.history import Outcome, violations
from tests.store.workload import Entrance, Workload
from tests.harness import TIDINGS, Cluster, call, free_port, request, wait

LARGE = "x" * 100_000  # too large for a datagram, so it travels over a stream
UNREADABLE = {"drop_version", "drop_malformed", "drop_checksum", "drop_plain", "drop_unknown_key", "drop_broken"}
DAMAGE = r"alarm: (unreadable|rejected|store_(disk|damaged|outdated|deletes_lost|conflicts|foreign_ring)|consensus_(storage|foreign_log|voter_r\w+)):.*"


def command(agent, *words):
    """Runs a command of the agent's own release. Returns its output, which is empty after an error."""
    return agent.attempt(" ".join(words), seconds=30).stdout.strip()


def read(agent, path):
    status, text = agent.get(path)
    return json.loads(text) if status == 200 else []


def counter(agent, name):
    lines = agent.get("/metrics")[1].splitlines()
    return sum(float(line.split()[1]) for line in lines if line.startswith(f"tidings_{name}_total "))


def is_whole(agent):
    """Whether all members of the store and all voters are ready for the next restart."""
    ring, log = read(agent, "/v1/tidings/ring") or {}, read(agent, "/v1/tidings/consensus") or {}
    reports = [member["report"] for member in ring.get("members", [])]
    has_store = reports and all(it and it["ready"] and not it["to_copy"] for it in reports)
    return has_store and log.get("leader") and not any(voter["trouble"] for voter in log["voters"])


def expect_no_damage(agent):
    """The log and the counters begin again with each start."""
    alarm = re.search(DAMAGE, agent.process.log.read_text())
    assert not alarm, f"{agent.name}: {alarm[0]}"
    assert "tidings_store_malformed_packets_total 0\n" in agent.get("/metrics")[1], f"{agent.name}: malformed packets"


class Upgrade:
    """Agents, and the data that each of them has to hold."""

    def __init__(self, agents, entrances):
        self.agents, self.keys, self.steps = agents, set(), 0
        self.ids = [read(agent, "/v1/tidings/status")["id"] for agent in agents]
        self.key = read(agents[0], "/v1/tidings/status")["encryption"]
        for agent in agents:
            agent.put("/v1/agent/service/register", {"Name": "web", "Port": 80})
        for words in ["status --wait", "consensus init a b c", "ring commit"]:
            agents[0].run(words)
        self.entrances, self.store = entrances, Workload(entrances, seed=0)
        self.locks = Contenders([agent.http for agent in agents])

    def write_until(self, done, agents):
        """Writes keys and deletes every third one. No request may fail."""
        for n in range(10_000):
            agent, key = agents[n % len(agents)], f"load/{self.steps}/{n}"
            agent.put(f"/v1/kv/{key}", "value")
            if n % 3:
                self.keys.add(key)
            else:
                assert request(agent.http, "DELETE", f"/v1/kv/{key}")[0] == 200, f"DELETE {key}"
            if done.wait(0.01) and n >= 100:
                return

    def replace(self, agent, binary, how):
        """Restarts one agent with another binary, while clients write at the others."""
        others = [other for other in self.agents if other is not agent]
        expect_no_damage(agent)
        others[0].run(f"can-stop {agent.name} --wait --timeout 20s")
        done = threading.Event()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            clients = pool.submit(self.write_until, done, others)
            try:
                agent.stop(how)
                agent.binary, agent.join = binary, others[0]
                agent.start()
            finally:
                done.set()
            clients.result()
        self.change(agent)
        self.check_broadcast(others[-1])
        self.check_progress(agent)

    def check_broadcast(self, writer):
        before = counter(writer, "tree_packets_sent")
        self.change(writer)
        assert counter(writer, "tree_packets_sent") > before, f"step {self.steps}: no packet of the tree"

    def check_progress(self, agent):
        """The lock passes on, and the restarted agent serves the store."""
        turns, written = self.locks.turns, len(self.store.writes)

        def has_served():
            self.locks.raise_failures()
            self.store.raise_failures()
            writes = [it for it in self.store.writes[written:] if it.outcome is Outcome.ACKNOWLEDGED]
            return self.locks.turns > turns + 1 and agent.name in {it.origin for it in writes}

        wait(f"step {self.steps}: locks and the store work", has_served)
        wait(f"step {self.steps}: all voters and members are ready", lambda: is_whole(agent))

    def check_history(self):
        self.locks.stop()
        self.store.stop()
        finals = [read for entrance in self.entrances for read in self.store.final_reads(entrance, 2)]
        found = list(violations(self.store.writes, self.store.reads + finals))
        assert not found, f"{len(found)} violations, such as {found[:3]}"
        for agent in self.agents:
            expect_no_damage(agent)

    def change(self, writer):
        """Makes one change of every kind, and waits until all agents have everything."""
        self.steps += 1
        step = str(self.steps)
        writer.put("/v1/kv/large", LARGE + step)
        command(writer, "kv", "update", "count", "add", "1")
        command(writer, "flag", "set", "step", step)
        command(writer, "event", "send", f"step-{step}")
        for agent in self.agents:
            for what, holds in self.expectations(agent, step).items():
                wait(f"step {step}: {agent.name} has {what} ({agent.process.log})", holds)
        assert command(writer, "status", "--wait", "--timeout", "20s"), f"step {step}: the fingerprints differ"

    def check_stage(self):
        """Members of 0.9 would not stop a stage when its service fails."""
        upgraded = [agent for agent in self.agents if agent.binary == TIDINGS]
        if 0 < len(upgraded) < len(self.agents):
            stage = {"value": "0", "percent": 100, "service": "web"}
            status, text = request(upgraded[0].http, "PUT", "/v1/tidings/flags/step/stage", stage)
            assert status == 409 and "release 0.9" in text, f"step {self.steps}: {status} {text}"

    def check_commands(self, binary):
        """The command line of one release can read from the agents of the other."""
        for words in ["members", "status", "keyring list", "services", "anomalies", "why a", "kv list", "flag list",
                      "consensus status", "consensus locks", "ring status", "ring plan"]:
            call([binary, "--http-addr", self.agents[0].http, *words.split()], stdout=subprocess.DEVNULL)

    def expectations(self, agent, step):
        members = lambda: [(member["id"], member["status"]) for member in read(agent, "/v1/tidings/members")]
        status = lambda: read(agent, "/v1/tidings/status")
        return {
            "all members with their first identities": lambda: members() == [(id, "alive") for id in self.ids],
            "all keys and no deleted one": lambda: set(read(agent, "/v1/kv/load/?keys")) == self.keys,
            "the large value": lambda: agent.get("/v1/kv/large?raw")[1] == LARGE + step,
            "the counter": lambda: command(agent, "kv", "get", "count") == step,
            "the flag": lambda: command(agent, "flag", "get", "step") == step,
            "the event": lambda: read(agent, f"/v1/event/list?name=step-{step}"),
            "all services": lambda: len(read(agent, "/v1/health/service/web?passing")) == len(self.agents),
            "the same key in use": lambda: status()["encryption"] == self.key,
            "understood every packet": lambda: not UNREADABLE & set(status()["drops"]),
            "the version that all understand": lambda: self.has_negotiated(agent),
        }

    def has_negotiated(self, agent):
        protocol = lambda agent: read(agent, "/v1/tidings/status")["protocol"]
        return protocol(agent)["cluster"] == min(protocol(other)["own"] for other in self.agents)

    def stop_all(self):
        # This write is acknowledged only after all earlier changes are on the agent's disk.
        for agent in self.agents:
            agent.put("/v1/kv/barrier", "stored")
        for agent, how in zip(self.agents, [signal.SIGTERM, signal.SIGKILL, signal.SIGKILL]):
            agent.stop(how)

    def restart_alone(self, agent):
        """Starts one agent while the others are down, so that its data cannot come from a peer."""
        agent.join = None
        agent.start()
        assert read(agent, "/v1/tidings/status")["id"] in self.ids, f"{agent.name} has lost its identity"
        expected = self.expectations(agent, str(self.steps))
        for what in ["all keys and no deleted one", "the large value", "the counter", "the flag"]:
            wait(f"{agent.name} has {what} from its disk", expected[what])
        agent.stop(signal.SIGKILL)


def run(name, previous, flags, rounds):
    """Each round is a binary, how many agents restart with it, and what happens to ordering afterwards."""
    with Cluster() as members:
        agents, entrances = [], [Entrance(it, None, free_port()) for it in "abc"]
        for agent_name, _, port in entrances:
            own = ["--voter", "--strong", "locks/", "--store", "--redis", f"127.0.0.1:{port}", *flags(agent_name)]
            agents.append(members.add(agent_name, *own, binary=previous))
        cluster = Upgrade(agents, entrances)
        cluster.change(agents[0])
        cluster.check_commands(TIDINGS)
        endings = itertools.cycle([signal.SIGTERM, signal.SIGKILL])
        ordering = Ordering(entrances, cluster.store)
        for binary, count, *steps in rounds:
            for agent in agents[:count]:
                cluster.replace(agent, binary, next(endings))
            cluster.check_commands(previous)
            cluster.check_stage()
            for step in steps:
                step(ordering)
        cluster.check_history()
        cluster.stop_all()
        for agent in agents:
            cluster.restart_alone(agent)
        print(f"ok {name}: {sum(count for _, count, *_ in rounds)} restarts, with {len(cluster.keys)} keys, {len(cluster.store.writes)} writes to the store "
              f"and {cluster.locks.turns} turns with a lock meanwhile; none lost", flush=True)


def plans(previous):
    """The rounds of both clusters."""
    begin, stays, end = (previous, 0, Ordering.compete), Ordering.renew_sessions, Ordering.check_history
    signed = [begin, (TIDINGS, 2, stays), (previous, 2, stays), (TIDINGS, 3, stays), (TIDINGS, 3, stays, end)]
    return signed, [begin, (TIDINGS, 3, stays, end), (previous, 1, Ordering.expect_results)]


def main():
    previous = previous_release()
    if not previous:
        return print("skipped: the previous release is built from the history of a complete git clone")
    check_documents(previous, UNREADABLE, DAMAGE)
    check_elections(previous)
    check_power_cuts(previous)
    check_sites(previous, UNREADABLE, DAMAGE)
    with tempfile.TemporaryDirectory() as directory:
        roles = "--service web --role voter --role store"
        for words in ["keyring add keyring", "authority init", *(f"authority issue {it} {roles}" for it in "abc")]:
            call([previous, *words.split()], cwd=directory, stdout=subprocess.DEVNULL)
        signed = ["--keyring", f"{directory}/keyring", "--signatures", "require", "--authorities", f"{directory}/authorities.txt"]
        rounds, plain_rounds = plans(previous)
        run("encrypted and signed", previous, lambda name: [*signed, "--certificate", f"{directory}/{name}.cert"], rounds)
        run("in plaintext", previous, lambda name: [], plain_rounds)


main()
