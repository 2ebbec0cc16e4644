#!/usr/bin/env python3
"""Records a release for the tests in crates/agent/tests/agent/releases.rs: record.py COMMIT BINARY

The binary of that commit writes a data directory, which becomes release/data/COMMIT.tar.gz. The
files and backups of a cluster with consensus, a store and signatures become COMMIT-cluster.tar.gz.
Those of a site from `tidings setup`, with ACLs and a gateway, become COMMIT-site.tar.gz.
Each module in STATES adds an archive with a state that a calm cluster does not leave behind.

The commands, flags, settings, routes, metrics and status fields become release/offered.txt.
This needs root and `nft`, because it drops packets in a network of its own.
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
sys.path.append(str(HERE.parent))
from recording import (  # noqa: E402
    catalog,
    cluster,
    expiry,
    follower,
    group,
    history,
    linearizable,
    mirror,
    oversized,
    roll,
    rotation,
    site,
    survivor,
    unround,
)
from recording.agent import launch  # noqa: E402

from tests.harness import Agent, request  # noqa: E402
from tests.harness.isolation import isolated  # noqa: E402

CLUSTER_ANSWERS = ["consensus", "consensus/locks", "ring", "ring/plan", "signatures"]
SITE_ANSWERS = ["can-stop", "sites", "verdict"]
STATES = {
    "catalog": catalog.record,
    "expiry": expiry.record,
    "follower": follower.record,
    "group": group.record,
    "history": history.record,
    "linearizable": linearizable.record,
    "mirror": mirror.record,
    "oversized": oversized.record,
    "roll": roll.record,
    "rotation": rotation.record,
    "survivor": survivor.record,
    "unround": unround.record,
}


def fill(a: Agent, b: Agent) -> None:
    """Two writers store a value of every kind."""
    for agent, name in [(a, "a"), (b, "b")]:
        agent.wait_until_ready()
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
    a.send("PUT", "/v1/kv/large", bytes(range(256)) * 400)
    a.send("PUT", "/v1/agent/service/register", {"Name": "web", "Port": 80, "Tags": ["v1"]})
    b.kill()  # so that the tombstone stays
    a.run("kv put --ttl 10s expired value")
    a.run("kv delete deleted")


def commands(agent: Agent, words: str = "") -> Iterator[str]:
    text = agent.run(f"{words} -h")
    for short, long in re.findall(r"^  (?:(-\w), | {4})(--[\w-]+)", text, re.MULTILINE):
        yield from (f"flag{words} {it}" for it in (short, long) if it not in ("", "-h"))

    # The first screen of the help has several commands in a line.
    listed = agent.run("help --all") if "help --all" in text else text
    for name in re.findall(r"^  ([a-z][a-z-]+)(?: +[A-Z]|$)", listed, re.MULTILINE):
        if name != "help":
            yield from commands(agent, f"{words} {name}")


def fields(value: object, path: str) -> Iterator[str]:
    if isinstance(value, dict) and not path.endswith(("/drops", "/delays", "/rtt", "/tags")):
        for name, inner in value.items():
            yield from fields(inner, f"{path}/{name}")
    else:
        yield path


def routes(agent: Agent, commit: str) -> Iterator[str]:
    """The source builds some routes from parts, so the requests that test the rights of every
    route add those. No route takes TRACE."""

    def read(path: str) -> str:
        grep = ["git", "grep", "-h", "", commit, "--", path]
        return subprocess.check_output(grep, cwd=HERE.parent, text=True)

    registration = r'\.(?:get|put|post|patch|delete)\(\s*"(/.*?)"'
    named = set(re.findall(registration, read("crates/http/src")))
    named |= set(re.findall(r"\broute (/.*)", (HERE / "offered.txt").read_text()))
    patterns = "|".join(re.sub(r"{\w+}", "[^/]+", re.sub(r"{\*\w+}", ".+", path)) for path in named)
    walked = re.findall(r" (/v1/[^ ?\n]*)", read("crates/http/tests/routes/rights/walk.txt"))
    for path in named | {path for path in walked if not re.fullmatch(patterns, path)}:
        if request(agent.http, "TRACE", re.sub("[{*}]", "", path))[0] == 405:
            yield f"route {path}"


def offered(agent: Agent, commit: str) -> Iterator[str]:
    # The test asks a new agent too. An older one has further fields, such as its traffic.
    yield from fields(json.loads(agent.send("GET", "/v1/tidings/status")), "status ")
    yield from commands(agent)
    yield from routes(agent, commit)
    for kind, pattern, text in [
        ("metric", r"^# TYPE (\w+ \w+)", agent.send("GET", "/metrics")),
        ("setting", r"^([a-z][\w.]+) ", agent.run("config show")),
    ]:
        yield from (f"{kind} {it}" for it in re.findall(pattern, text, re.MULTILINE))


def offered_by_member(agent: Agent, answers: list[str]) -> Iterator[str]:
    """The metrics and the status of an agent with more roles, and the fields of these answers."""
    for name in re.findall(r"^# TYPE (\w+ \w+)", agent.send("GET", "/metrics"), re.MULTILINE):
        yield f"metric {name}"
    yield from fields(json.loads(agent.send("GET", "/v1/tidings/status")), "status ")
    for route in answers:
        answer = json.loads(agent.send("GET", f"/v1/tidings/{route}"))
        yield from fields(with_first_items(answer), f"field {route} ")


def with_first_items(value: object) -> object:
    """Turns each list of objects into an object, so that the fields of its first item count."""
    if isinstance(value, dict):
        return {name: with_first_items(inner) for name, inner in value.items()}
    if isinstance(value, list) and value and isinstance(value[0], dict):
        return {"0": with_first_items(value[0])}
    return value


def pack(folder: str, commit: str, kind: str) -> None:
    archive = HERE / "data" / f"{commit[:7]}-{kind}.tar.gz"
    subprocess.run(["tar", "--sparse", "-czf", archive, "."], cwd=folder, check=True)


def main(commit: str, binary: str) -> None:
    listed = HERE / "offered.txt"
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        with contextlib.ExitStack() as stack:
            a = launch(binary, folder / "a")
            stack.callback(a.kill)
            b = launch(binary, folder / "b", "--join", a.gossip)
            stack.callback(b.kill)
            a.wait_until_ready()
            lines = set(offered(a, commit))
            fill(a, b)
        (folder / "written").write_text(str(int(time.time())))
        archive = HERE / "data" / f"{commit[:7]}.tar.gz"
        subprocess.run(["tar", "-czf", archive, "a", "written"], cwd=folder, check=True)
    with tempfile.TemporaryDirectory() as name:
        with contextlib.closing(cluster.Cluster(binary, Path(name))) as recorded:
            recorded.fill()
            found = {*offered_by_member(recorded.a, CLUSTER_ANSWERS), *routes(recorded.a, commit)}
            lines |= {f"cluster {line}" for line in found - lines}
            recorded.finish()
        pack(name, commit, "cluster")
    with tempfile.TemporaryDirectory() as name:
        with contextlib.closing(site.Site(binary, Path(name))) as east:
            east.fill()
            new = {*offered_by_member(east.a, SITE_ANSWERS)} - lines
            lines |= {f"site {line}" for line in new if f"cluster {line}" not in lines}
            east.finish()
        pack(name, commit, "site")
    listed.write_text("\n".join(sorted(lines)) + "\n")

    for kind, record in STATES.items():
        with tempfile.TemporaryDirectory() as name:
            record(binary, Path(name))
            pack(name, commit, kind)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    sys.argv[2] = str(Path(sys.argv[2]).resolve())  # the isolated run starts in another folder
    sys.exit(isolated("recording", lambda: main(*sys.argv[1:])))
