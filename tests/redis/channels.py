"""Compares random subscriptions and messages, by clients at different agents, with one Valkey."""

import random
import time

from tests.harness import require, wait
from tests.redis.comparison import VALUES, Command, Connection, Reply

WORDS = {
    "c": [b"news", b"news.eu", b"", b"\xff\r\n"],
    "p": [b"news*", b"n[a-f]ws", b"*.??", b"news", b"\xff*"],
    "v": VALUES,
}
LISTENING = """SUBSCRIBE c, SUBSCRIBE c c, PSUBSCRIBE p, PSUBSCRIBE p p, SSUBSCRIBE c, SUBSCRIBE,
    UNSUBSCRIBE c c, UNSUBSCRIBE, PUNSUBSCRIBE p, PUNSUBSCRIBE, SUNSUBSCRIBE c, SUNSUBSCRIBE,
    PING, PING v, GET c"""
PUBLISHING = """PUBLISH c v, PUBLISH c v, PUBLISH c v, SPUBLISH c v, PUBLISH c, PUBSUB NUMSUB c c,
    PUBSUB NUMPAT, PUBSUB CHANNELS, PUBSUB CHANNELS p, PUBSUB SHARDCHANNELS, PUBSUB SHARDNUMSUB c"""
MARK = (b"$", b"mark")
# After so many seconds, an agent answers without another one that is still silent.
PATIENCE = 0.5


def drain(client: Connection, commands: list[Command]) -> list[Reply]:
    """A command can have any number of replies, so that of a PING marks their end."""
    client.send([*commands, [b"PING", MARK[1]]])
    replies = []
    while (reply := client.reply()) not in [MARK, (b"*", [(b"$", b"pong"), MARK])]:
        replies.append(reply)
    return replies


def normal(command: Command, replies: list[Reply]) -> object:
    """Removes the order of Valkey's hash tables, and the command RESET, which the port lacks."""
    if replies[0][0] == b"-":
        return [text.replace(b" / RESET", b"") for _, text in replies]
    if len(command) == 1 and command[0].endswith(b"UNSUBSCRIBE"):
        return sorted(it[1] for _, it in replies), [(kind, it[::2]) for kind, it in replies]
    if command[0] == b"PUBSUB" and command[1].endswith(b"CHANNELS"):
        return [(kind, sorted(it)) for kind, it in replies]
    return replies


def compare_channels(agents: list[int], valkey: int, seed: int, count: int) -> None:
    """The first client publishes, and the others subscribe, one of them at the same agent."""
    chance, history = random.Random(seed), list[tuple[int, Command]]()
    stalls = list[Command]()
    pairs = [
        (Connection(port, 2 + (seed + n) % 2), Connection(valkey, 2 + (seed + n) % 2))
        for n, port in enumerate([chance.choice(agents), *agents])
    ]

    def same(ours: object, theirs: object) -> None:
        require(ours == theirs, f"seed {seed}: {history[-20:]}\nagent:  {ours}\nValkey: {theirs}")

    def step(client: int, command: Command) -> None:
        history.append((client, command))
        began = time.monotonic()
        replies = [normal(command, drain(it, [command])) for it in pairs[client]]
        if client == 0 and time.monotonic() - began >= PATIENCE:
            # A busy host has stalled an agent. The count may lack it, but no message may be lost.
            stalls.append(command)
            require(len(stalls) <= 3, f"seed {seed}: the agents have stalled at {stalls}")
            question = [b"PUBSUB", b"NUMPAT"]
            wait("all agents answer", lambda: drain(pairs[0][0], [question])[0][0] == b":")
        else:
            same(*replies)
        for ours, theirs in pairs:
            messages = drain(theirs, [])
            same(sorted(ours.reply() for _ in messages), sorted(messages))

    for _ in range(count):
        client = chance.choice([0, chance.randrange(1, len(pairs))])
        form = chance.choice((LISTENING if client else PUBLISHING).split(","))
        step(client, [chance.choice(WORDS.get(it, [it.encode()])) for it in form.split()])
    for client in range(len(pairs)):
        for name in [b"UNSUBSCRIBE", b"PUNSUBSCRIBE", b"SUNSUBSCRIBE"]:
            step(client, [name])
    for ours, theirs in pairs:
        ours.close()
        theirs.close()
