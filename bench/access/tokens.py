"""Measures lookups under TLS and ACLs beside Consul, and how soon a deleted token is refused."""

import argparse
import json
import os
import re
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from provenance import release
from secured import INSTANCES, LOOKUP, Server, add_instances, consul, tidings

from tests.harness import CHECKOUT, peers, real_consul, require, wait
from tests.harness.access import make_certificates
from tests.harness.isolation import isolated

TOKENS = 10_000
CONNECTIONS = 32
ROUNDS = 7
SECONDS = 2
AGENTS = 50
DELETES = 10


def rates(files: dict[str, str]) -> str:
    ours, unchecked, theirs = tidings(3, files), tidings(3, files, False), consul(3, files)
    for servers in [ours, unchecked, theirs]:
        add_instances(servers)
    secrets = add_tokens(ours[0])
    loads = {
        "Tidings": (ours[0], secrets),
        "Tidings without ACLs": (unchecked[0], secrets),
        f"Consul {real_consul.VERSION}": (theirs[0], add_tokens(theirs[0])),
    }
    rounds = [{name: lookups(*load) for name, load in loads.items()} for _ in range(ROUNDS)]
    for server in ours + unchecked + theirs:
        server.process.stop()
    rows = "\n".join(
        f"| {name} | {spread([it[name] for it in rounds], ',.0f')} "
        f"| {spread([it['Tidings'] / it[name] for it in rounds], '.2f')} |"
        for name in loads
    )
    return f"""
## Lookups

Each cluster has three agents or servers, and a service with {INSTANCES} instances. One thread of
`wrk` asks one of them over {CONNECTIONS} lasting connections of HTTPS, with `?stale`. It uses
{TOKENS:,} tokens in turn, whose one policy allows that service and all nodes. Every answer is
verified. The clusters take turns for {ROUNDS} rounds of {SECONDS} s.

| over HTTPS | lookups per second | the first row divided by this one, in each round |
|---|--:|--:|
{rows}
"""


def add_tokens(server: Server) -> list[str]:
    print(f"creating {TOKENS:,} tokens", file=sys.stderr)
    server.add_policy()
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(lambda _: server.add_token()["SecretID"], range(TOKENS)))


def lookups(server: Server, secrets: list[str]) -> float:
    Path("secrets").write_text("\n".join(secrets))
    command = [*peers.command("wrk"), "-t1", f"-c{CONNECTIONS}", f"-d{SECONDS}s", "--timeout=10s"]
    script = Path(__file__).with_suffix(".lua")
    command += ["-s", str(script), f"https://{server.https}{LOOKUP}", "secrets"]
    env = {**os.environ, "ANSWERS": str(CHECKOUT / "bench/discovery/answers.lua")}
    output = subprocess.check_output(command, env=env, text=True)
    for body in re.findall(r"^answer (.*)", output, re.MULTILINE):
        require(body[0] == "[" and len(json.loads(body)) == INSTANCES, f"the answer {body}")
    requests, microseconds, failed = map(int, output.split()[-3:])
    require(requests and not failed, f"{failed} of {requests} lookups")
    return requests / microseconds * 1e6


def deletes(files: dict[str, str]) -> str:
    print(f"starting {AGENTS} agents", file=sys.stderr)
    servers = tidings(AGENTS, files)
    servers[0].add_policy()
    times = [ms_until_refused(servers, at) for at in servers[:DELETES]]
    return f"""
## A deleted token

All of {AGENTS} agents refuse a token {spread(times, ".0f")} ms after its delete was sent, in
{DELETES} trials. That includes asking them one after the other. They have data directories, and
no signatures.
"""


def ms_until_refused(servers: list[Server], at: Server) -> float:
    token = at.add_token()
    for server in servers:
        wait("the token is known", partial(server.knows, token["SecretID"]))
    began = time.monotonic()
    at.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}")
    wait("all refuse", lambda: not any(it.knows(token["SecretID"]) for it in servers), 0.001)
    return (time.monotonic() - began) * 1000


def spread(values: list[float], form: str) -> str:
    return f"{statistics.median(values):{form}} ({min(values):{form}}–{max(values):{form}})"


def measure() -> None:
    files = make_certificates(Path.cwd())
    print(f"""# TLS and ACLs

Measured with {release()}, on loopback and {os.cpu_count()} cores, which the client shares.
Figures are medians, with their range.
{rates(files)}{deletes(files)}""")


if __name__ == "__main__":
    argparse.ArgumentParser(description=__doc__).parse_args()
    peers.install(["consul", "wrk"])
    sys.exit(isolated("bench-access", measure, on_disk=True))
