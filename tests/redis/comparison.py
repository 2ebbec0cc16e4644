"""Sends the same random commands to an agent and to Valkey, and compares the replies.

Each exception here is one of the differences in docs/reference/redis.md and the pages that
it links to.
"""

import hashlib
import random
import socket
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

Command = list[bytes]
# The first byte of a reply, and its content.
Reply = tuple[bytes, Any]

VALUES = [b"", b"a", b"b", b"two words", b"\x00\xff\r\n", b"0", b"7", b"-3", b"007", b"1.5"]
NUMBERS = [b"0", b"1", b"-5", b"1000", b"x", b"+1", b"9223372036854775807", b"-9223372036854775808"]
# No key expires during a run, because the two servers would not do so at the same command.
BAD_TIMES = [b"0", b"-1", b"soon", b"9223372036854775807"]
SECONDS = [b"1000", b"5000", b"90000"] * 3 + BAD_TIMES
MILLISECONDS = [b"2000000", b"7000000"] * 4 + BAD_TIMES
# Valkey checks a name only up to its first zero byte, so none has one.
NAMES = [b"", b"worker-1", b"two words", b"\xff"]
PATTERNS = [b"*", b"*[0-2]", b"*:[^1]", b"*:?", b"*\\:3", b"*{*", b"nothing"]
# Each letter after the name stands for an argument; see `Commands.argument`.
FORMS = """
    GET k, GET k, SET k v, SET k n, SET k v o, SET k v o, SET k v o o, SETEX k s v, PSETEX k m v,
    GETEX k, GETEX k o, GETEX k o, DEL k, DEL k k k, UNLINK k k, EXISTS k, EXISTS k k k, MGET k k k,
    MSET k v k n, EXPIRE k s, PEXPIRE k m, TTL k, TTL k, PTTL k, PERSIST k, TYPE k, INCR k, DECR k,
    INCRBY k n, DECRBY k n, SADD k v, SADD k v v v, SREM k v v v v, SMEMBERS k, SISMEMBER k v,
    SCARD k, HSET k v v, HSET k v v v n, HGET k v, HMGET k v v v, HDEL k v v v v, HGETALL k, PING,
    HMSET k v v v n, HEXISTS k v, HLEN k, EXPIREAT k t, PEXPIREAT k u,
    ECHO v, SELECT 0, CLIENT SETNAME c, CLIENT GETNAME, EXEC, DISCARD, NOSUCH k,
    SELECT d, STRLEN k, GETRANGE k i i, SUBSTR k i n, SMISMEMBER k v v, SUNION k k, SINTER k k,
    SDIFF k k, SINTERCARD 2 k k, SINTERCARD i k LIMIT i, SSCAN k 0, SSCAN k 0 MATCH p COUNT i,
    HKEYS k, HVALS k, HSTRLEN k v, HSCAN k 0 MATCH p, HSCAN k 0 NOVALUES, SRANDMEMBER k,
    SRANDMEMBER k i, HRANDFIELD k, HRANDFIELD k i, HRANDFIELD k i WITHVALUES,
    SET k v x, SET k n x o, SET k v x x, SETNX k v, GETSET k v, GETDEL k, MSETNX g v g n,
    APPEND k v, SETRANGE k i v, INCRBYFLOAT r f, HINCRBY k v n, HINCRBYFLOAT r v f, HSETNX k v v,
    EXPIREAT k t e, PEXPIREAT k u e e, SPOP k 20, SMOVE g g v, RENAME g g, RENAMENX g g, UNWATCH,
    SET k v IFEQ v, SET k v IFEQ v x, DELIFEQ k v, COPY g g, COPY g g REPLACE, SUNIONSTORE g g g,
    SINTERSTORE g g g, SDIFFSTORE g g g, SET r v, HSET r v v, DEL r
"""
SORTED_FORMS = """
    ZADD k z v, ZADD k z v z v z v, ZADD k a z v, ZADD k a a z v z v, ZADD k a INCR z v, DEL k,
    ZINCRBY k z v, ZREM k v v, ZCARD k, ZSCORE k v, ZMSCORE k v v, ZCOUNT k b b, ZRANK k v,
    ZREVRANK k v WITHSCORE, ZRANGE k i i, ZRANGE k i i REV WITHSCORES, ZREVRANGE k i i,
    ZRANGE k b b BYSCORE LIMIT i i, ZRANGEBYSCORE k b b WITHSCORES, ZRANGE k 0 -1 WITHSCORES,
    ZREVRANGEBYSCORE k b b LIMIT i i, ZREMRANGEBYSCORE k b b, ZREMRANGEBYRANK k i i, ZPOPMIN k,
    ZPOPMAX k i, ZSCAN k 0 MATCH p, ZSCAN k 0 NOSCORES, ZRANDMEMBER k, ZRANDMEMBER k i WITHSCORES,
    ZUNIONSTORE g 2 g g WEIGHTS i i, ZINTERSTORE g 2 g g AGGREGATE MAX, ZDIFFSTORE g 2 g g,
    ZADD l 0 v 0 v, ZLEXCOUNT l w w, ZRANGEBYLEX l w w LIMIT i i, ZREVRANGEBYLEX l w w,
    ZRANGE l w w BYLEX, ZREMRANGEBYLEX l w w
"""
SCORES = b"0 1 1 2 -3 0.5 0.1 inf -inf 1e30 1e-7 1767225600.25 1767225600123456 x".split()
SCRIPTS = Path(__file__).with_name("scripts.lua").read_bytes().splitlines()[1:]
CALL = b"return redis.pcall(unpack(ARGV))"
# A longer or shorter form of these is another command, with a listed difference.
FIXED = [b"SELECT", b"CLIENT", b"EXEC", b"DISCARD", b"SPOP"]


class Connection:
    def __init__(self, port: int, version: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.file = self.socket.makefile("rb")
        self.ask([[b"HELLO", b"%d" % version]])

    def close(self) -> None:
        self.file.close()
        self.socket.close()

    def ask(self, commands: Sequence[Command]) -> list[Reply]:
        self.send(commands)
        return [self.reply() for _ in commands]

    def send(self, commands: Sequence[Command]) -> None:
        parts = []
        for command in commands:
            parts.append(b"*%d\r\n" % len(command))
            parts += [b"$%d\r\n%s\r\n" % (len(word), word) for word in command]
        self.socket.sendall(b"".join(parts))

    def reply(self) -> Reply:
        line = self.file.readline()
        if not line:
            raise SystemExit("FAILED: a server has closed the connection")
        kind, rest = line[:1], line[1:-2]
        if kind in b"$=" and rest != b"-1":
            return kind, self.file.read(int(rest) + 2)[:-2]
        if kind in b"*~%>" and rest != b"-1":
            return kind, [self.reply() for _ in range(int(rest) * (2 if kind == b"%" else 1))]
        return kind, rest

    def scan(self, options: Command) -> set[bytes]:
        cursor, keys = b"0", set[bytes]()
        for _ in range(1000):
            [(_, [(_, cursor), (_, page)])] = self.ask([[b"SCAN", cursor, *options]])
            keys |= {key for _, key in page}
            if cursor == b"0":
                return keys
        raise SystemExit("FAILED: SCAN does not end")


class Commands:
    """Random commands on a few keys, so that types and deadlines meet."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.slot = [b"{%d\xff}:%d" % (seed, n) for n in range(3)]
        self.keys = [b"%d:%d" % (seed, n) for n in range(4)] + self.slot
        self.real = b"%d:real" % seed  # It gets no number that 64-bit floats would round.
        self.names = b"%d:names" % seed  # Ranges of names need equal scores.
        forms = [FORMS] + [SORTED_FORMS] * [0, 1, 9][seed % 3]
        self.forms = [form.split() for form in ",".join(forms).split(",")]

    def group(self) -> list[Command]:
        """A command, a transaction or a script."""
        choice, roll = self.random.choice, self.random.random()
        if roll < 0.06:
            return self.transaction()
        if roll < 0.09:
            # The key exists, because the watch of an absent one can fail without a change.
            key = choice(self.slot)
            changes = [[b"GET", key], [b"INCR", key], [b"SET", key, b"1"], [b"DEL", key]]
            return [[b"SET", key, b"1"], [b"WATCH", key], choice(changes), *self.transaction()]
        if roll < 0.19:
            return [[b"EVAL", CALL, b"1", self.slot[0], *self.on_keys()]]
        if roll < 0.27:
            script, rest = choice(SCRIPTS), [self.argument(it)[0] for it in "2ggvn"]
            digest = hashlib.sha1(script).hexdigest().encode()
            loaded = [[b"SCRIPT", b"LOAD", script], [b"EVALSHA", digest, *rest]]
            return choice([loaded, [[b"EVAL", script, *rest]]])
        if roll < 0.31:
            # The store splits a value with such an element, and it stays split without it.
            key, long, value = choice(self.keys), b"x" * 70_000, choice(VALUES)
            as_set = [[b"SADD", key, long, value], [b"SREM", key, long]]
            as_hash = [[b"HSET", key, b"long", long, value, b"1"], [b"HDEL", key, b"long"]]
            return [[b"DEL", key], *choice([as_set, as_hash])]
        return [self.fill(choice(self.forms))]

    def transaction(self) -> list[Command]:
        queued = [self.on_keys() for _ in range(self.random.randrange(6))]
        return [[b"MULTI"], *queued, [b"EXEC" if self.random.random() < 0.9 else b"DISCARD"]]

    def on_keys(self) -> Command:
        """A command on keys of one slot."""
        chosen = self.random.choice([it for it in self.forms if "k" in it or "g" in it])
        return self.fill(["g" if it == "k" else it for it in chosen])

    def fill(self, chosen: list[str]) -> Command:
        name, *letters = chosen
        words = [name.encode(), *(word for letter in letters for word in self.argument(letter))]
        if words[0] not in FIXED and self.random.random() < 0.05:
            words = self.random.choice([words[:-1] or words, [*words, self.slot[0]]])
        return [self.random.choice([words[0], words[0].lower()]), *words[1:]]

    def argument(self, letter: str) -> Command:
        choice = self.random.choice
        if letter == "o":
            later = int(time.time()) + 3000
            options: list[Command] = [
                [b"EX", choice(SECONDS)],
                [b"px", choice(MILLISECONDS)],
                [b"EXAT", choice([b"%d" % later, b"1", b"0"])],
                [b"PXAT", choice([b"%d000" % later, b"1", b"-1"])],
                [b"KEEPTTL"],
                [b"PERSIST"],
            ]
            return choice(options)
        kinds = {"k": self.keys, "v": VALUES, "n": NUMBERS, "s": SECONDS, "m": MILLISECONDS}
        kinds |= {"c": NAMES, "d": [b"0", b"1", b"15", b"x"], "p": [b"*", b"?", b"[a0]*"]}
        kinds["i"] = [b"0", b"1", b"1", b"2", b"20", b"-1", b"-3", b"-20", b"x"]
        kinds |= {"g": self.slot, "x": [b"NX", b"xx", b"GET"], "e": [b"NX", b"XX", b"gt", b"LT"]}
        kinds |= {"z": SCORES, "a": [b"NX", b"xx", b"GT", b"LT", b"CH"], "l": [self.names]}
        kinds["b"] = [b"-inf", b"+inf", b"-inf", b"+inf", b"(1", b"(inf", b"0", b"1", b"2", b"x"]
        kinds["w"] = [b"-", b"+", b"-", b"+", b"[a", b"(a", b"[", b"(7", b"x"]
        kinds["r"] = [self.real]
        kinds["f"] = [b"0.5", b"-2.25", b"1e3", b"0", b"inf", b"x"]
        kinds["t"] = [b"4102444800"] * 6 + [b"1", *BAD_TIMES]
        kinds["u"] = [b"4102444800000"] * 6 + [b"1", b"0", b"-1", b"soon"]
        return [choice(kinds.get(letter, [letter.encode()]))]


def agree(command: Command, ours: Reply, theirs: Reply, seconds: float) -> bool:
    """`seconds` is the age of the oldest deadline, by which lifetimes can differ at most."""
    name = command[0].upper()
    if ours[0] != theirs[0]:
        return False
    if name == b"EVAL" and command[1] == CALL:
        if command[4].upper() == b"NOSUCH":
            return b"unknown command" in ours[1].lower()
        if ours == (b":", b"%d" % (2**63 - 1)):  # Valkey's conversion from Lua can overflow.
            return int(theirs[1]) in [2**63 - 1, -(2**63)]
        return agree(command[4:], ours, theirs, seconds)
    if ours[0] == b"-" and name in [b"EVAL", b"EVALSHA", b"SCRIPT"]:
        return bool(ours[1].split()[0] == theirs[1].split()[0])
    if ours[0] in b"+-":
        return bool(ours[1].decode() == theirs[1].decode(errors="replace"))
    if name in [b"TTL", b"PTTL"] and min(int(ours[1]), int(theirs[1])) >= 0:
        return abs(int(ours[1]) - int(theirs[1])) <= (seconds + 1) * (1 if name == b"TTL" else 1000)
    if name == b"SMEMBERS":
        return bool(ours[1] == sorted(theirs[1]))
    if name == b"HGETALL":
        pairs = sorted(zip(theirs[1][::2], theirs[1][1::2], strict=True))
        return bool(ours[1] == [part for pair in pairs for part in pair])
    if name in [b"KEYS", b"HKEYS", b"HVALS", b"SUNION", b"SINTER", b"SDIFF", b"SPOP"]:
        return sorted(ours[1]) == sorted(theirs[1])
    if name in [b"SSCAN", b"HSCAN"]:
        whole = b"HGETALL" if name == b"HSCAN" and b"NOVALUES" not in command else b"SMEMBERS"
        if ours[1][0][1] != b"0":  # the first page of a split value
            return set(ours[1][1][1]) <= set(theirs[1][1][1])
        return ours[1][0] == theirs[1][0] and agree([whole], ours[1][1], theirs[1][1], seconds)
    if name in [b"SRANDMEMBER", b"HRANDFIELD", b"ZRANDMEMBER"]:
        is_whole = command[2:3] == [b"20"]
        return sorted(ours[1]) == sorted(theirs[1]) if is_whole else form(ours) == form(theirs)
    return ours == theirs


def agree_all(queued: list[Command], ours: Reply, theirs: Reply, seconds: float) -> bool:
    """Compares the replies of an EXEC that Valkey has run."""
    if ours[0] != b"*" or ours[1] == b"-1" or len(ours[1]) != len(queued):
        return False
    return all(agree(*it, seconds) for it in zip(queued, ours[1], theirs[1], strict=True))


def form(reply: Reply) -> Reply:
    """A reply without its strings, which are random."""
    kind, content = reply
    return kind, [form(it) for it in content] if isinstance(content, list) else content == b"-1"


def compare(agent: int, valkey: int, seed: int, count: int) -> None:
    """Even seeds use RESP2, and odd ones RESP3. The commands go in pipelines of random lengths."""
    ours, theirs = Connection(agent, 2 + seed % 2), Connection(valkey, 2 + seed % 2)
    commands, started = Commands(seed), time.monotonic()
    history: list[Command] = []
    while len(history) < count:
        length = commands.random.choice([1, 1, 5, 40])
        batch = [command for _ in range(length) for command in commands.group()]
        for command, our, their in zip(batch, ours.ask(batch), theirs.ask(batch), strict=True):
            queued, seconds = [], time.monotonic() - started
            if command == [b"EXEC"] and isinstance(their[1], list):
                queued = history[len(history) - len(their[1]) :]
                is_same = agree_all(queued, our, their, seconds)
            else:
                is_same = agree(command, our, their, seconds)
            if not is_same:
                keys = {word for it in [command, *queued] for word in it} & set(commands.keys)
                before = [str(it) for it in history if not keys or keys & set(it)][-12:]
                lines = [*before, str(command), f"agent:  {our}", f"Valkey: {their}"]
                raise SystemExit("\n".join([f"FAILED: seed {seed}, after", *lines]))
            history.append(command)
    options = [b"MATCH", commands.random.choice(PATTERNS)]
    options += commands.random.choice([[], [b"TYPE", b"string"], [b"type", b"SET"]])
    if ours.scan(options) != theirs.scan(options):
        raise SystemExit(f"FAILED: seed {seed}: SCAN {options} finds other keys")
    # These ask every partition, so each sequence has only a few.
    flush = [b"FLUSHDB", b"FLUSHALL ASYNC", b"flushdb sync", b"FLUSHALL now"][seed % 4]
    last = [b"KEYS " + options[1], b"SELECT 1", flush]
    for database in [b"0", b"1", b"15"]:
        last += [b"SELECT " + database, b" ".join([b"EXISTS", *commands.keys])]
    batch = [line.split() for line in [*last, b"SELECT 16"]]
    for command, our, their in zip(batch, ours.ask(batch), theirs.ask(batch), strict=True):
        if not agree(command, our, their, 0):
            raise SystemExit(f"FAILED: seed {seed}: {command}: {our}, but Valkey has {their}")
    ours.close()
    theirs.close()
