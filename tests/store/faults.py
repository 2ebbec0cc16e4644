"""Checks the promises of the store with five real agents, under faults and changes of the ring.

Clients write and read at every agent, with strict quorums. Agents are killed, paused and cut off,
one loses its disk, one joins and one is removed. Then come the trials of trials.py:
restored snapshots, damaged files, full disks, few open files, wrong clocks and expiry. The history
stays with the logs. Further clients use locks, unique numbers and transactions all the time,
and others mix plain GET and SET with ordered commands. Their histories have to be linearizable.
"""

import argparse
import json
import random
import time
from collections import Counter

from tests.harness import LOGS, TIDINGS, require, wait_long
from tests.store import planted
from tests.store.agents import FAULTS, Agents, entrance
from tests.store.excuses import excuse, excuse_calls
from tests.store.history import Read, Write, violations
from tests.store.order import histories, is_linearizable, require_order
from tests.store.registers import Registers
from tests.store.rivals import Rivals
from tests.store.trials import TRIALS, Trials
from tests.store.workload import Workload

COPIES = 3
FULL_SECONDS = 900  # a run of this length goes on until every trial has had its turn
CHANGES_SHARE = 0.3  # of the time, for the changes of the ring
EXCUSED_SHARE_MAX = 0.3  # of keys or replies; about a tenth is usual, and few trials decide it
SETTLE_SECONDS = 240  # tombstones go in rounds of 30 s


class Run:
    def __init__(self, seconds: int, seed: int) -> None:
        self.seconds, self.chance = seconds, random.Random(seed)
        self.agents = Agents()
        entrances = [entrance(host) for host in self.agents.hosts]
        self.load = Workload(entrances, seed)
        self.rivals = Rivals(entrances, seed, self.load.now)
        self.registers = Registers(entrances, seed, self.load.now)
        self.trials = Trials(self.agents, self.load, self.chance, self.report)
        self.faults: list[str] = []
        self.has_had_all_trials = False

    def report(self, text: str) -> None:
        print(f"{self.load.now():5.1f} s  {text}", flush=True)

    def disturb(self) -> None:
        """Each kind of fault comes once in three. Some take the quorum of many keys away."""
        self.faults = self.faults or self.chance.sample(FAULTS, len(FAULTS))
        fault, running = self.faults.pop(), list(self.agents.running)
        count = self.chance.choice([1, 1, 2, 2, len(running) if fault == "SIGKILL" else 2])
        hosts, seconds = self.chance.sample(running, count), self.chance.uniform(0.5, 8)
        self.report(f"{fault} of {hosts} for {seconds:.1f} s")
        with self.agents.suffering(fault, hosts):
            time.sleep(seconds)
        time.sleep(self.chance.uniform(0.5, 4))
        self.load.raise_failures()
        self.rivals.raise_failures()
        self.registers.raise_failures()

    def disturb_until(self, share: float) -> None:
        self.disturb()
        while self.load.now() < share * CHANGES_SHARE * self.seconds:
            self.disturb()

    def commit_during_fault(self, *flags: str) -> None:
        fault, voter = self.chance.choice(FAULTS), self.chance.choice(self.agents.hosts[1:3])
        self.report(f"{' '.join(['ring commit', *flags])} during a {fault} of {voter}")
        with self.agents.suffering(fault, [voter]):
            self.agents.commit(*flags)
            time.sleep(2)

    def go_through_faults(self) -> None:
        wiped, removed, joining = self.agents.hosts[3:]
        self.disturb_until(0.2)
        self.agents.wait_for_move()
        self.report(f"{wiped} loses its disk, and replaces itself")
        self.agents.wipe(wiped)
        self.agents.commit()
        self.disturb_until(0.45)
        self.agents.wait_for_move()
        self.report(f"{joining} joins")
        self.agents.start(joining)
        self.agents.wait_for_plan(6)
        self.commit_during_fault()
        self.disturb_until(0.7)
        self.agents.wait_for_move()
        self.commit_during_fault("--remove", removed.name)
        self.disturb_until(0.85)
        self.agents.wait_for_move()
        self.report(f"{removed} has left the ring, and ends")
        self.agents.kill(removed)
        self.disturb_until(1)

    def go_through_trials(self, names: list[str]) -> None:
        for name in names:
            self.report(f"trial: {name}")
            self.trials.run(name)

    def go_through_all(self) -> None:
        self.go_through_faults()
        names = self.chance.sample(TRIALS, len(TRIALS))
        if self.seconds >= FULL_SECONDS:
            self.go_through_trials(names)
            self.has_had_all_trials = True
        done = 0
        while self.load.now() < self.seconds:
            self.go_through_trials([names[done % len(names)]])
            self.disturb()
            done += 1
        if self.seconds < FULL_SECONDS and names[done:]:
            self.report(f"no time was left for {', '.join(names[done:])}")

    def settle(self) -> None:
        """Waits until nothing is left to repair or remove."""
        deadline, shown = time.monotonic() + SETTLE_SECONDS, ""
        while True:
            self.agents.require_running()
            succeeded, text = self.agents.hosts[0].attempt(f"{TIDINGS} ring status --json")
            if succeeded and self.agents.is_ready(status := json.loads(text)):
                reports = [member["report"] for member in status["members"]]
                kinds = ["hints", "strays", "to_copy", "tombstones"]
                left = {kind: sum(report[kind] for report in reports) for kind in kinds}
                if not any(left.values()):
                    return
                if shown != (shown := str(left)):
                    self.report(f"waiting for {left}")
            require(time.monotonic() < deadline, f"not settled after {SETTLE_SECONDS} s: {text}")
            time.sleep(2)

    def records(self) -> int:
        members = self.agents.status().get("members", [])
        return sum(member["report"]["keys"] for member in members if member["report"])

    def limit_excuses(self, what: str, excused: int, total: int) -> None:
        """A run with only some trials may consist of those that destroy quorums."""
        if self.has_had_all_trials:
            require(excused <= EXCUSED_SHARE_MAX * total, f"{excused} of {total} {what} excused")

    def check_history(self, writes: list[Write], reads: list[Read]) -> None:
        found = list(violations(writes, reads))
        for rule, cell, read in found[:5]:
            print(f"{rule.value}, in the cell {cell!r} of {read}. The writes of that cell:")
            own = (it for it in writes if it.key == read.key and it.cell in (cell, None))
            print(*sorted(own, key=lambda it: it.began), sep="\n")
        require(not found, f"{dict(Counter(it.rule.value for it in found))}")
        excused = list(violations(self.load.writes, reads))
        keys = {it.read.key for it in excused}
        self.report(f"excused by destroyed quorums: {len(excused)} results, in {len(keys)} keys")
        self.limit_excuses("keys", len(keys), len({write.key for write in writes}))

    def check_order(self) -> None:
        self.trials.operator.heal()
        self.rivals.finish(self.trials.door)
        self.registers.finish(self.trials.door)
        calls = self.rivals.calls + self.registers.calls
        (LOGS / "calls.txt").write_text("".join(f"{it}\n" for it in calls))
        self.report(f"ordered commands: {dict(Counter(it.outcome.value for it in calls))}")
        binding = excuse_calls(calls, self.trials.destructions)
        require_order(binding)
        replies = sum(call.is_answered for call in calls)
        checked = sum(call.is_answered for call in binding)
        self.report(f"{checked} replies are linearizable")
        self.limit_excuses("replies", replies - checked, replies)
        verbs = Counter(call.verb.split()[0] for call in binding if call.is_answered)
        self.report(f"among them are {verbs['GET']} of plain GET and {verbs['SET']} of plain SET")
        excused = sum(not is_linearizable(it) for it in histories(calls).values())
        self.report(f"excused by destroyed quorums: the order of {excused} keys")
        for fault, count in planted.check_order(binding).items():
            self.report(f"planted and found {count} times: {fault}")

    def check(self) -> None:
        writes, reads = excuse(self.load.writes, self.trials.destructions), self.load.reads
        (LOGS / "history.txt").write_text("".join(f"{it}\n" for it in [*writes, *reads]))
        outcomes = dict(Counter(write.outcome.value for write in writes))
        self.report(f"{len(reads)} reads, and writes: {outcomes}")
        exposed = sum(write.destroyed < self.load.now() for write in writes)
        self.report(f"the faults may have destroyed the quorum of {exposed} acknowledged writes")
        self.check_history(writes, reads)
        self.settle()
        # At R = 1 an owner answers from its own copy, and repairs nothing.
        entrances = map(entrance, self.agents.running)
        finals = [read for it in entrances for read in self.load.final_reads(it, 1)]
        self.check_history(writes, finals)
        values = {read.key: read.cells for read in finals}
        unequal = [(it, values[it.key]) for it in finals if it.cells != values[it.key]]
        require(not unequal, f"the owners differ: {unequal[:5]}")
        keys = sum(map(bool, values.values()))
        self.report(f"the members have {self.records()} records for {keys} keys")
        # An expired key counts until it has become a tombstone.
        wait_long(
            f"each key has {COPIES} records", lambda: self.records() == COPIES * keys, pause=2
        )
        for log in LOGS.glob("agent-*"):
            require("panicked" not in log.read_text(errors="replace"), f"a panic in {log}")
        self.report(f"all rules hold; {keys} keys have equal owners, and no hints or tombstones")
        for rule, count in planted.check(writes, reads + finals).items():
            self.report(f"planted and found {count} times: {rule.value}")


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/store/run faults", description=__doc__)
    parser.add_argument("--seconds", type=int, default=FULL_SECONDS, help="under faults, at least")
    parser.add_argument("--trial", action="append", choices=TRIALS, default=[], help="only these")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="of the faults")
    options = parser.parse_args()
    arguments = [f"--seconds={options.seconds}", f"--seed={options.seed}"]
    arguments += [f"--trial={name}" for name in options.trial]
    print("tests/store/run faults", *arguments, flush=True)
    planted.check_excuses()
    planted.check_registers()
    run = Run(options.seconds, options.seed)
    if options.trial:
        run.go_through_trials(options.trial)
    else:
        run.go_through_all()
    run.load.stop()
    run.check_order()
    run.check()


if __name__ == "__main__":
    main()
