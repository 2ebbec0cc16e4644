"""The lookup in the store shows each type of value, and keeps odd and huge ones harmless."""

import socket
import urllib.parse

from tests.harness import Agent, free_port, require, wait_long

from .tab import Tab
from .user import MARKUP, User

ODD_KEY = f"../{MARKUP}?db=1&#%'ü"


def test(user: User) -> None:
    port = free_port()
    agent = user.agent("s1", "--voter", "--store", f"--redis=127.0.0.1:{port}")
    wait_long("the Raft log begins", lambda: agent.attempt("consensus init s1").returncode == 0)
    wait_long("the ring begins", lambda: agent.attempt("ring commit --copies 1").returncode == 0)
    fill(agent, port)

    tab = user.visit(agent.http, "/#/ring")  # the earlier name of the view
    look_up(tab, ODD_KEY, "type string", MARKUP, "expires in 10 h", "which is on s1")
    user.run_commands(tab, [MARKUP])
    user.look(tab, "lookup-string")

    look_up(tab, "absent", "no such key")
    agent.run("store put absent present")
    look_up(tab, "absent", "present", "expires never")
    look_up(tab, "empty", "The value is empty.")
    look_up(tab, "..", "ff 00 1b", "hexadecimal")
    look_up(tab, "long", "size 1.5 MB", "only the beginning")
    tab.require(len(tab.text()) < 20_000, "the page has the whole value")

    look_up(tab, "set", "150 elements", "the other 50")
    look_up(tab, "ranks", "sorted set", "ada score 1.5")
    look_up(tab, "huge", "type hash", "too large for the page")
    look_up(tab, "hash", "2 fields", f"{MARKUP} \\u{{1b}}", "name ada")
    user.look(tab, "lookup-hash")

    tab.fill("[name=db]", "3")
    look_up(tab, "hash", "type string", "third")
    user.run_commands(tab, ["third"])
    tab.finish("status of 404 .*key=absent")


def fill(agent: Agent, port: int) -> None:
    first_write = "store put hash third --db 3"
    wait_long("the store works", lambda: agent.attempt(first_write).returncode == 0)
    agent.put(f"/v1/tidings/store/?ttl=10h&key={urllib.parse.quote(ODD_KEY)}", MARKUP)
    for key, value in {"..": b"\xff\0\x1b", "empty": b"", "long": b"x" * 1_500_000}.items():
        agent.put(f"/v1/tidings/store/?key={key}", value)

    commands = [
        ["SADD", "set", *map(str, range(150))],
        ["ZADD", "ranks", "1.5", "ada"],
        ["HSET", "hash", "name", "ada", MARKUP, "\x1b"],
        *(["HSET", "huge", str(field), "x" * 100_000] for field in range(33)),
    ]
    with socket.create_connection(("127.0.0.1", port), timeout=60) as redis:
        replies = redis.makefile()
        for words in commands:
            encoded = "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
            redis.sendall(f"*{len(words)}\r\n{encoded}".encode())
            reply = replies.readline()
            require(reply.startswith(":"), f"{words[:2]}: {reply}")


def look_up(tab: Tab, key: str, *texts: str) -> None:
    tab.fill("[name=key]", f"{key}\n")
    tab.sees(*texts, within="#found")
