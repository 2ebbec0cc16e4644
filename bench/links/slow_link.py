"""Joins an agent to four others at 256 kbit/s, with a round trip of 400 ms.

It fetches a megabyte, and then a value of 512 KiB. With `--burst`, the others then write more
than its link carries. Needs root and /dev/net/tun.

Each agent has a network namespace and the profile `lan`. A program between their tun devices
delays the packets, and drops those that would wait longer than the queue allows. The trial `plain`
has no encryption, and `setup` has the encryption, signatures and ACLs of `tidings setup`. In
`policies`, the megabyte is signed state too: 50 policies.

The columns `time` and `bytes` are multiples of what the data alone needs. The bytes include IP
headers and all other traffic to the agent. A join lasts from the start of the process until
`/readyz` succeeds.
"""

import argparse
import base64
import contextlib
import multiprocessing
import os
import re
import subprocess
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from delay_line import SITE_OF_DESTINATION, DelayLine, address
from secure_hosts import Member, adapt, start_cluster, wait_until_formed

from tests.harness import TIDINGS, Agent, call, network_of, require, wait
from tests.harness.isolation import isolated

RATE = 32_000
FAR = 4
VALUES = 50
VALUE_BYTES = 20_000
LARGE_BYTES = 512 * 1024
BURST_KEYS = 2400
BURST_VALUE_BYTES = 800
BURST_SECONDS = 30
TRIALS = ["plain", "setup", "policies"]


class NarrowLink(DelayLine):
    """A router in front of the last member, which drops what would wait too long in its queues."""

    def __init__(self, members: Sequence[Member], queue_seconds: float) -> None:
        self.queue_seconds = queue_seconds
        self.busy_until = {"up": 0.0, "down": 0.0}
        self.delivered = multiprocessing.RawArray("q", 1)
        super().__init__([member.network for member in members], 0.4)

    def arrival(self, source: int, packet: bytes, /) -> float | None:
        now = time.monotonic()
        if FAR not in (source, packet[SITE_OF_DESTINATION]):
            return now

        way = "up" if source == FAR else "down"
        if self.busy_until[way] > now + self.queue_seconds:
            return None
        if way == "down":
            self.delivered[0] += len(packet)
        self.busy_until[way] = max(now, self.busy_until[way]) + len(packet) / RATE
        return self.busy_until[way] + self.round_trip / 2


def start_plain(members: Sequence[Member]) -> list[str]:
    """Starts the near members, and returns the command of the far one."""

    def command(member: Member) -> list[str]:
        flags = [f"--bind={member.address}:7946", f"--join={address(0)}:7946", "--plaintext"]
        return Agent(member.name, flags=[f"--name={member.name}", *flags], bare=True).command()

    for member in members[:FAR]:
        member.launch(command(member))
    wait_until_formed(members[:FAR], "")
    return command(members[FAR])


def start_secure(members: Sequence[Member], folder: Path) -> list[str]:
    """The same with encryption, signatures and ACLs."""
    start_cluster(members[:FAR], folder)
    far = members[FAR]
    with network_of(members[0].network.pid):
        host = f"{far.name}={far.address}"
        call([TIDINGS, "setup", "add", folder, host], stdout=subprocess.DEVNULL)

    file = folder.resolve() / "hosts" / far.name / "agent.toml"
    adapt(file, {})
    return Agent(far.name, bare=True, config=file).command()


def fill(member: Member, trial: str) -> None:
    for number in range(VALUES):
        value = os.urandom(VALUE_BYTES)
        if trial == "policies":
            comment = base64.b85encode(value).decode()[:VALUE_BYTES]
            member.ask("PUT", "/v1/acl/policy", {"Name": f"p{number}", "Rules": f"# {comment}"})
        else:
            member.ask("PUT", f"/v1/kv/{number}", value)


def measure(far: Member, link: NarrowLink, path: str, data_bytes: int) -> str:
    """Waits until the far member serves this path. Returns three cells of the table."""

    def serves() -> bool:
        require(far.process.poll() is None, f"{far.name} has ended: see {far.log}")
        with contextlib.suppress(ConnectionRefusedError, TimeoutError):  # it is still starting
            return far.send("GET", path, None, far.operator_token)[0] == 200
        return False

    began = time.monotonic()
    before = link.delivered[0]
    wait(f"{far.name} serves {path}", serves, seconds=150)
    took = time.monotonic() - began
    received = link.delivered[0] - before
    return f"{took:.1f} | {took * RATE / data_bytes:.2f} | {received / data_bytes:.2f}"


def measure_burst(members: Sequence[Member]) -> str:
    began = time.monotonic()

    def write(key: int) -> None:
        time.sleep(max(0, began + BURST_SECONDS * key / BURST_KEYS - time.monotonic()))
        members[key % FAR].ask("PUT", f"/v1/kv/burst/{key}", os.urandom(BURST_VALUE_BYTES))

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(write, range(BURST_KEYS)))
    written = time.monotonic() - began

    while len(members[FAR].ask("GET", "/v1/kv/burst/?keys")) < BURST_KEYS:
        require(time.monotonic() - began < 300, "the far member does not catch up")
        time.sleep(2)
    return f"The burst took {written:.0f} s, and arrived within {time.monotonic() - began:.0f} s."


def run_trial(trial: str, queue_seconds: float, tcp: str, with_burst: bool) -> None:
    members = [Member(f"{trial}{number}", address(number)) for number in range(FAR + 1)]
    near = members[0]
    far = members[FAR]
    link = NarrowLink(members, queue_seconds)
    for member in members:
        route = ["ip", "route", "replace", "10.77.0.0/16", "dev", "wan", "congctl", tcp]
        call([*member.network.inside, *route])

    command = start_plain(members) if trial == "plain" else start_secure(members, Path(trial))
    fill(near, trial)
    time.sleep(5)
    far.operator_token = near.operator_token
    far.launch(command)
    join = measure(far, link, "/readyz", VALUES * VALUE_BYTES)

    time.sleep(10)
    near.ask("PUT", "/v1/kv/large", os.urandom(LARGE_BYTES))
    large = measure(far, link, "/v1/kv/large", LARGE_BYTES)
    if with_burst:
        print(measure_burst(members))

    time.sleep(10)
    logs = "".join(member.log.read_text() for member in members)
    failures = len(re.findall(r"failed name=", logs))
    alarms = ", ".join(sorted(set(re.findall(r"alarm: (\w+)", logs)))) or "none"
    print(f"| `{trial}` | {tcp} | {queue_seconds} | {join} | {large} | {failures} | {alarms} |")

    for member in members:
        member.close()
    link.close()
    require(failures == 0, "a member was declared failed")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trials", nargs="*", help=f"some of {', '.join(TRIALS)}; by default all")
    parser.add_argument("--queue", type=float, default=0.4, help="the router's queue, in seconds")
    parser.add_argument("--tcp", default="cubic", help="the congestion control")
    parser.add_argument("--burst", action="store_true", help="add a burst of small writes")
    options = parser.parse_args()
    if unknown := [trial for trial in options.trials if trial not in TRIALS]:
        parser.error(f"no trial {unknown[0]!r}: expected some of {', '.join(TRIALS)}")

    def run_all() -> None:
        print("| trial | TCP | queue, s | join, s | time | bytes | value, s | time | bytes", end="")
        print(" | failed | alarms |\n|---|---|" + "--:|" * 8 + "---|")
        for trial in options.trials or TRIALS:
            run_trial(trial, options.queue, options.tcp, options.burst)

    return isolated("-".join(["links", options.tcp, str(options.queue), *options.trials]), run_all)


if __name__ == "__main__":
    raise SystemExit(main())
