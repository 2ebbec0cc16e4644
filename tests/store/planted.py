"""Falsifies single reads of a real history, to show that the rules notice."""

import itertools
import math
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from tests.harness import require

from .excuses import Destruction, excuse, excuse_calls
from .history import Outcome, Read, Rule, Write, by_key, violations
from .order import Call, histories, is_linearizable
from .workload import STEP, cells_of


def forgeries(writes: list[Write], read: Read) -> Iterator[tuple[Rule, Read]]:
    """Wrong replies to a read, given the writes of its key."""
    done = [it for it in writes if it.outcome is Outcome.ACKNOWLEDGED and it.ended < read.began]
    if read.key.startswith("counter") and read.cells:
        count = sum(STEP ** int(cell) for cell in read.cells)
        again = count + STEP ** int(min(read.cells))
        yield Rule.TWICE, replace(read, cells=cells_of(read.key, str(again)))
    if not read.key.startswith("string") or not done:
        return
    last = max(done, key=lambda it: it.began)
    deletes = [it for it in writes if it.value is None]
    if read.is_final and last.value and all(it.certain_from < last.began for it in deletes):
        yield Rule.LOST, replace(read, cells={})
    for old in done:
        if old.value and old.ended < last.began and not read.is_final:
            if last.value is None:
                yield Rule.RETURNED, replace(read, cells={"": old.value})
            elif all(it.began < old.began for it in deletes):
                yield Rule.STALE, replace(read, cells={"": old.value})


def check(writes: list[Write], reads: list[Read]) -> dict[Rule, int]:
    """Returns how many faults of each kind were planted. All of them must be found."""
    grouped = by_key(writes)
    counts = dict.fromkeys([Rule.LOST, Rule.TWICE, Rule.STALE, Rule.RETURNED], 0)
    for read in reads:
        own = [write.as_known_to(read) for write in grouped.get(read.key, [])]
        for rule, forged in dict(forgeries(own, read)).items():
            found = [violation.rule for violation in violations(own, [forged])]
            require(found == [rule], f"planted that {rule.value}, but found {found} in {forged}")
            counts[rule] += 1
    for rule, count in counts.items():
        require(count, f"the history is too thin to plant that {rule.value}")
    return counts


def check_excuses() -> None:
    """A write at time 10 is lost. Only the destruction of a whole quorum excuses that."""
    ever = -math.inf
    cases: list[tuple[int, dict[str, float], int, bool]] = [
        (2, {"a": ever, "b": 5}, 20, True),
        (3, {"a": 5, "b": 5, "c": 5}, 20, True),
        (2, {"a": ever}, 20, False),
        (3, {"a": ever, "b": ever}, 20, False),
        (2, {"a": ever, "d": ever}, 20, False),  # d is no owner
        (2, {"a": ever, "b": 15}, 20, False),  # the snapshot of b has the write
        (2, {"a": ever, "b": ever}, 8, False),  # before the write
        (2, {"a": ever, "b": ever}, 40, False),  # after the read
    ]
    for copies, since, at, is_excused in cases:
        write = Write("key", "", "value", 10, 11, Outcome.ACKNOWLEDGED, copies=copies)
        destruction = Destruction(at, at, since, {"key": ["a", "b", "c"]})
        found = list(violations(excuse([write], [destruction]), [Read("key", {}, 30, 31)]))
        require(is_excused != bool(found), f"{found} for {copies} copies after {destruction}")
        if copies == 2:
            repeated = [Call("{key}", "count", "", "1", it, it + 1) for it in [10, 30]]
            passes = is_linearizable(excuse_calls(repeated, [destruction]))
            require(passes == is_excused, f"a repeated number is misjudged after {destruction}")


def check_registers() -> None:
    """In each history, the last call has one reply that is right and one that is not."""

    def call(verb: str, began: float, ended: float, token: str = "", reply: str = "") -> Call:
        return Call("key", verb, token, reply, began, ended)

    slow = call("MSET a b", 0, 30, token="1")
    failed = replace(call("SET a", 0, 1, token="1"), outcome=Outcome.UNKNOWN)
    cases = {
        "a read goes back": ([slow, call("GET a", 1, 2, reply="1")], "GET a", "1", ""),
        "half an MSET": ([slow, call("GET a", 1, 2, reply="1")], "GET b", "1", ""),
        "half an MGET": ([slow], "MGET a b", "1,1", "1,"),
        "a write counts twice": ([slow, call("GETDEL a", 1, 2, reply="1")], "GETDEL a", "", "1"),
        "a failed SET wins": ([failed, call("GETSET a", 10, 11, token="2")], "GET a", "2", "1"),
        "a value from nowhere": ([failed], "GET a", "1", "2"),
    }
    for fault, (history, verb, right, wrong) in cases.items():
        last = [call(verb, 20, 21, reply=reply) for reply in [right, wrong]]
        verdicts = [is_linearizable([*history, read]) for read in last]
        require(verdicts == [True, False], f"misjudged: {fault}")


def stale_reads(done: list[Call]) -> Iterator[dict[Call, str]]:
    """Lets a plain GET return a value that a plain SET has replaced."""
    sets = [call for call in done if call.verb == "SET a"]
    gets = [call for call in done if call.verb == "GET a"]
    for (old, new), get in itertools.product(itertools.pairwise(sets), gets):
        if old.ended < new.began and new.ended < get.began:
            yield {get: old.token}


def forged_replies(history: list[Call]) -> Iterator[tuple[str, dict[Call, str]]]:
    """Wrong replies to ordered commands on one key."""
    done = [it for it in history if it.is_answered]
    for replies in stale_reads(done):
        yield "a plain read is stale", replies
    for early, late in itertools.pairwise(done):
        if late.verb.startswith("count"):
            yield "a number repeats", {late: early.reply}
            if early.ended < late.began:
                yield "numbers go back in time", {early: late.reply, late: early.reply}
        if late.verb == "count both":
            yield "half a transaction", {late: f"{late.reply.split()[0]} {early.reply.split()[1]}"}
        if late.verb == "count" and done == history and int(late.reply) == len(done):
            yield "a command runs twice", {late: str(len(done) + 1)}
        if late.verb == "take" and late.reply == early.token and early.ended < late.began:
            releases = [it for it in history if it.verb == "release" and it.token == early.token]
            if all(late.ended < it.began for it in releases):
                yield "a lock has two holders", {late: ""}


def check_order(calls: list[Call]) -> Counter[str]:
    """Returns how many faults of each kind were planted. All of them must be found."""
    counts = Counter[str]()
    for history in histories(calls).values():
        for fault, replies in dict(forged_replies(history)).items():
            forged = [replace(it, reply=replies.get(it, it.reply)) for it in history]
            require(not is_linearizable(forged), f"planted, but not found: {fault}: {replies}")
            counts[fault] += 1
    require(len(counts) == 6, f"the history is too thin to plant more than {counts}")
    return counts
