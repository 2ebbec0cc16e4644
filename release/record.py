#!/usr/bin/env python3
"""Records a release for the tests in crates/agent/tests/agent/releases.rs: record.py COMMIT BINARY

The binary of that commit writes a data directory, which becomes release/data/COMMIT.tar.gz. Its
commands, flags, settings, routes, metrics and status fields are added to release/offered.txt.
"""

import contextlib
import json
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "clients"))
from support import free_port, request, wait  # noqa: E402

# The agent that opens the directory looks for its old peer. No test listens on this address.
HOST = "127.77.0.1"


class Agent:
    def __init__(self, binary: str, data: Path, *flags: str) -> None:
        self.binary = binary
        self.http, self.gossip = f"127.0.0.1:{free_port()}", f"{HOST}:{free_port()}"
        command = [binary, "agent", "--name", data.name, "--data-dir", str(data), *flags]
        command += ["--cluster", "fixture", "--http", self.http, "--bind", self.gossip]
        self.process = subprocess.Popen(command, env={"TIDINGS_DNS": "off"})

    def is_ready(self) -> bool:
        with contextlib.suppress(ConnectionError):
            return bool(request(self.http, "GET", "/readyz")[0] == 200)
        return False

    def run(self, words: str) -> str:
        command = [self.binary, "--http-addr", self.http, *words.split()]
        return subprocess.check_output(command, text=True)

    def ask(self, method: str, path: str, body: object = None) -> str:
        status, text = request(self.http, method, path, body)
        if status != 200:
            raise SystemExit(f"{method} {path}: {status} {text}")
        return str(text)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


def fill(a: Agent, b: Agent) -> None:
    """Two writers store a value of every kind."""
    for agent, name in [(a, "a"), (b, "b")]:
        wait(f"{name} is ready", agent.is_ready)
        agent.run(f"kv put from/{name} {name}")
        agent.run("kv update counter add 21")
        agent.run(f"kv update set insert {name}")
        agent.run(f"kv put deleted {name}")
        a.run("status --wait")
    a.run("kv update set insert removed")
    a.run("kv update set remove removed")
    a.run("kv put --keyspace other key value")
    a.run("kv put --ttl 8760h year value")
    a.run("flag set --type integer limit 250")
    a.ask("PUT", "/v1/kv/large", bytes(range(256)) * 400)
    if "--services" in a.run("agent --help"):
        a.ask("PUT", "/v1/agent/service/register", {"Name": "web", "Port": 80, "Tags": ["v1"]})
    b.close()  # so that the tombstone stays
    a.run("kv put --ttl 10s expired value")
    a.run("kv delete deleted")


def commands(agent: Agent, words: str = "") -> Iterator[str]:
    text = agent.run(f"{words} -h")
    for short, long in re.findall(r"^  (?:(-\w), | {4})(--[\w-]+)", text, re.MULTILINE):
        yield from (f"flag{words} {it}" for it in (short, long) if it not in ("", "-h"))
    for name in re.findall(r"^  ([a-z][a-z-]+)  ", text, re.MULTILINE):
        if name != "help":
            yield from commands(agent, f"{words} {name}")


def fields(value: object, path: str) -> Iterator[str]:
    if isinstance(value, dict) and not path.endswith(("/drops", "/delays", "/rtt")):
        for name, inner in value.items():
            yield from fields(inner, f"{path}/{name}")
    else:
        yield path


def offered(agent: Agent, commit: str) -> Iterator[str]:
    yield from commands(agent)
    yield from fields(json.loads(agent.ask("GET", "/v1/tidings/status")), "status ")
    grep = ["git", "grep", "-h", "", commit, "--", "crates/agent/src/http"]
    for kind, pattern, text in [
        ("metric", r"^# TYPE (\w+ \w+)", agent.ask("GET", "/metrics")),
        ("setting", r"^([a-z][\w.]+) ", agent.run("config show")),
        ("route", r'\.route\(\s*"(/.*?)"', subprocess.check_output(grep, cwd=HERE.parent).decode()),
    ]:
        yield from (f"{kind} {it}" for it in re.findall(pattern, text, re.MULTILINE))


def main(commit: str, binary: str) -> None:
    listed = HERE / "offered.txt"
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        with (
            contextlib.closing(Agent(binary, folder / "a")) as a,
            contextlib.closing(Agent(binary, folder / "b", "--join", a.gossip)) as b,
        ):
            wait("a is ready", a.is_ready)
            lines = {*listed.read_text().splitlines(), *offered(a, commit)}
            fill(a, b)
        (folder / "written").write_text(str(int(time.time())))
        archive = HERE / "data" / f"{commit[:7]}.tar.gz"
        subprocess.run(["tar", "-czf", archive, "a", "written"], cwd=folder, check=True)
    listed.write_text("\n".join(sorted(lines)) + "\n")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
