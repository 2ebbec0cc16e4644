"""A ring whose members run this release and the previous one in turn grows and shrinks under load.

Clients keep changing the slots that move, so their former replicas find other sums at the new ones.
"""

import itertools
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

from tests.harness import TIDINGS, Agent, Cluster, free_port, require, wait_long
from tests.store.history import violations
from tests.store.workload import REFUSALS, Connection, Entrance, ErrorReply, Workload
from tests.upgrade.building import previous as previous_release

NAMES = "abcdef"  # the first three vote and stay
SLOTS = 60
VALUES = {f"{{{number % SLOTS}}}{number}": f"{number:0100}" for number in range(20 * SLOTS)}
DAMAGE = r"alarm: (rejected|store_(disk|damaged|outdated|deletes_lost|conflicts)):.*"


class Ring:
    def __init__(self, cluster: Cluster, previous: Path) -> None:
        self.cluster, self.binaries = cluster, itertools.cycle([TIDINGS, previous])
        self.agents: list[Agent] = []
        self.entrances = [Entrance(name, None, free_port()) for name in NAMES]
        self.start(3)
        for words in ["status --wait", "consensus init a b c"]:
            self.agents[0].run(words)
        self.commit()

    def start(self, size: int) -> None:
        for name, _, port in self.entrances[len(self.agents) : size]:
            flags = ["--store", f"--redis=127.0.0.1:{port}"] + ["--voter"] * (name in NAMES[:3])
            self.agents.append(self.cluster.add(name, *flags, binary=next(self.binaries)))

    def ask(self, path: str) -> Any:
        return self.agents[0].ask("GET", f"/v1/tidings/{path}")

    def commit(self, *leaving: Agent) -> None:
        def all_offer() -> bool:
            return len(self.ask("ring/plan")["members"]) == len(self.agents)

        def is_settled() -> bool:
            ring = self.ask("ring")
            reports = [member["report"] for member in ring["members"]]
            is_still = not ring.get("step") and len(reports) == len(self.agents) - len(leaving)
            return is_still and all(report and not report["strays"] for report in reports)

        wait_long("all agents offer a store", all_offer)
        self.agents[0].run("ring commit" + "".join(f" --remove {it.name}" for it in leaving))
        wait_long("no member has strays", is_settled, pause=0.5)

    def resize(self, size: int) -> None:
        self.start(size)
        leaving = self.agents[size:]
        self.commit(*leaving)

        for agent in self.agents:
            expect_no_damage(agent)
        for agent in leaving:
            require(metric(agent, "strays") == 0, f"{agent.name} has kept records")
            self.agents.remove(agent)
            agent.stop()

        # With R = 1, each replica shows its own copy, and no read repairs it.
        for entrance in self.entrances[:size]:
            with closing(Connection(entrance)) as connection:
                connection.call("QUORUM", "R", "1")
                found = connection.call("MGET", *VALUES)
            require(found == list(VALUES.values()), f"{entrance.name} of {size} misses keys")
        print(f"ok {size} members have all keys", flush=True)


def metric(agent: Agent, name: str) -> float:
    return float(re.findall(rf"(?m)^tidings_store_{name} (.*)", agent.send("GET", "/metrics"))[0])


def expect_no_damage(agent: Agent) -> None:
    alarms = re.findall(DAMAGE, agent.process.log.read_text())
    require(not alarms, f"{agent.name} has raised {alarms}")
    require(not metric(agent, "malformed_packets_total"), f"{agent.name} has malformed packets")


def change_slots(entrance: Entrance, stopping: threading.Event) -> None:
    with closing(Connection(entrance)) as connection:
        for turn in itertools.takewhile(lambda _: not stopping.wait(0.05), itertools.count()):
            pairs = ((f"{{{slot}}}busy", str(turn)) for slot in range(SLOTS))
            try:
                connection.call("MSET", *itertools.chain.from_iterable(pairs))
            except ErrorReply as error:
                require(str(error).startswith((*REFUSALS, "UNCERTAIN")), f"MSET: {error}")


def main() -> None:
    previous = previous_release()
    if not previous:
        print("skipped: the previous release is built from the history of a complete git clone")
        return

    with Cluster() as cluster, ThreadPoolExecutor(1) as pool:
        ring, stopping = Ring(cluster, previous), threading.Event()
        with closing(Connection(ring.entrances[0])) as connection:
            connection.call("QUORUM", "W", "3")
            connection.call("MSET", *itertools.chain.from_iterable(VALUES.items()))

        load = Workload(ring.entrances[:3], seed=0)
        changing = pool.submit(change_slots, ring.entrances[2], stopping)
        try:
            for size in (4, 6, 5, 3):
                ring.resize(size)
        finally:
            stopping.set()
            load.stop()
        changing.result()

        found = list(violations(load.writes, load.reads + load.final_reads(ring.entrances[0], 2)))
        require(not found, f"{len(found)} violations, such as {found[:3]}")
        print(f"ok {len(load.writes)} writes meanwhile; none lost")


main()
