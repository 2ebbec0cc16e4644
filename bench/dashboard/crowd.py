"""A large cluster of real agents on loopback, of which one also holds many keys."""

import base64
import functools
import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests import harness
from tests.harness import Agent, usage

PATIENCE = 300  # seconds
ZONES = ["eu-1", "eu-2", "us-1", "us-2", "asia-1"]
SERVICES, FLAGS, LOCKS, CONFLICTS = 50, 50, 100, 200
# Each write goes to every member. So all data that they share is written while there are this few.
EARLY_MEMBERS = 100
TRACED_KEY = "config/release"
# All members share a few cores, so they probe rarely and tolerate long pauses.
SETTINGS = """
dns = "off"
log_level = "warn"
strong = ["locks/"]
profile = "{profile}"
[gossip]
pause_tolerated = "10m"
"""
BEGAN = time.monotonic()


def report(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:4.0f} s  {text}", file=sys.stderr, flush=True)


wait = functools.partial(harness.wait, pause=0.5, seconds=PATIENCE)


class Member(Agent):
    def __init__(self, number: int, seed: "Member | None") -> None:
        self.number, name = number, f"n{number:04}"
        host = f"127.10.{number // 250}.{number % 250 + 1}"
        self.file = Path(f"{name}.toml")
        self.file.write_text(SETTINGS.format(profile="wan" if seed else "lan"))
        flags = ["--name", name, "--tag", f"zone={ZONES[number % len(ZONES)]}"]
        flags += ["--voter", "--data-dir", name] if 1 <= number <= 3 else ["--data-dir", "off"]
        bind, http = f"{host}:7946", f"{host}:8500"
        super().__init__(name, seed, flags, bare=True, config=self.file, bind=bind, http=http)
        self.launch()

    def succeeds(self, words: str, text: str = "") -> bool:
        done = self.attempt(words, text, PATIENCE)
        print(done.stderr, end="", file=sys.stderr)
        return done.returncode == 0

    def switch(self, setting: str, is_on: bool) -> None:
        line = f"{setting} = false\n"
        rest = self.file.read_text().replace(line, "")
        self.file.write_text(rest if is_on else rest + line)
        self.ask("PUT", "/v1/tidings/reload")

    def cpu_seconds(self) -> float:
        return usage.cpu_seconds(self.process.process.pid)


class Crowd:
    """Its processes end with the namespace of this one."""

    def __init__(self, members: int, keys: int) -> None:
        self.watched = Member(0, None)
        self.members, self.keys = [self.watched], keys
        self.watched.wait_until_ready(PATIENCE)
        self.grow(min(members, EARLY_MEMBERS))
        self.add_locks()
        self.add_services()
        self.add_flags()
        self.add_conflicts()
        self.grow(members)
        self.add_keys()

    def grow(self, members: int) -> None:
        while len(self.members) < members:
            self.add_members(min(50, members - len(self.members)))

    def add_members(self, count: int) -> None:
        new = [Member(len(self.members) + n, self.watched) for n in range(count)]
        self.members += new
        for member in new:
            member.wait_until_ready(PATIENCE)
        report(f"{len(self.members)} members")

    def each(self, step: Callable[[Member], object]) -> None:
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(step, self.members))

    def add_locks(self) -> None:
        init = f"consensus init {' '.join(member.name for member in self.members[1:4])}"
        wait("the voters begin", lambda: self.watched.succeeds(init), pause=2)
        for n in range(LOCKS):
            holder = {"Name": f"job-{n}", "Node": self.members[n % len(self.members)].name}
            session = self.watched.ask("PUT", "/v1/session/create", holder)["ID"]
            self.watched.ask("PUT", f"/v1/kv/locks/job-{n:03}?acquire={session}", "held")
        report(f"{LOCKS} locks")

    def add_services(self) -> None:
        """One instance for each member so far. Half are `web`, and one in 25 fails its check."""

        def register(member: Member) -> None:
            n = member.number
            check = {"TTL": "24h", "Status": "critical" if n % 25 == 4 else "passing"}
            name = f"service-{n // 2 % SERVICES:02}" if n % 2 else "web"
            service = {"Name": name, "Port": 8080, "Tags": ["v2", "public"], "Check": check}
            member.ask("PUT", "/v1/agent/service/register", service)

        def instances() -> int:
            services = self.watched.ask("GET", "/v1/tidings/services")
            return sum(it["passing"] + it["critical"] for it in services)

        self.each(register)
        wait("all instances are known", lambda: instances() == len(self.members))
        report(f"{len(self.members)} service instances")

    def add_flags(self) -> None:
        for n in range(FLAGS):
            path = f"/v1/tidings/flags/flag-{n:02}"
            self.watched.ask("PUT", path, {"type": "integer", "value": 5})
            if n % 5 == 0:
                self.watched.ask("PUT", f"{path}/stage", {"value": 7, "percent": 30})

    def share(self, is_on: bool) -> None:
        """Decides whether the writes of the measured agent reach the others."""
        self.each(lambda member: member.switch("anti_entropy", is_on))
        self.watched.switch("gossip", is_on)

    def add_conflicts(self) -> None:
        self.share(False)
        for writer in [self.watched, self.members[-1]]:  # the second has not seen the first
            for n in range(CONFLICTS):
                writer.ask("PUT", f"/v1/kv/disputed/{n:03}", writer.name)
        path = "/v1/tidings/conflicts"
        wait("the writes conflict", lambda: len(self.watched.ask("GET", path)) >= CONFLICTS)
        self.share(True)
        report(f"{CONFLICTS} conflicts")

    def add_keys(self) -> None:
        """All members get one key. The other keys must not spread, because memory is too small."""
        put = f"kv put {TRACED_KEY} 2.4.1 --receipt all --timeout 30s"
        wait("all members have a key", lambda: self.members[-1].succeeds(put))
        report("all members have a key")
        self.share(False)
        # A writer hands its keys to another member, which must not pass them on.
        self.each(lambda member: member.switch("gossip", False))
        value = base64.b64encode(b"0123456789" * 10).decode()
        entries = [{"key": key(n), "flags": 0, "value": value} for n in range(self.keys)]
        if not self.watched.succeeds("kv import -", json.dumps(entries)):
            raise SystemExit("FAILED: the keys were not imported")
        report(f"{self.keys} keys")


def key(number: int) -> str:
    """Half of the keys are in one folder, and the others in a hundred."""
    return f"apps/{number // 2 % 100:02}/{number:06}" if number % 2 else f"users/{number:06}"
