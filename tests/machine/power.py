"""Cuts the power of a lone member under writes, so that no peer can repair a loss."""

import http.client
import itertools
import random
import sys
import threading
import time
from typing import NamedTuple

from tests.harness import Failed, request, require, wait

from .guest import ADDRESS, Guest

TOKEN = "a-token-for-the-test"
# The kernel passes WITHOUT_FSYNC on. strace then answers both calls itself.
INIT = f"""#!/bin/sh
export PATH=/usr/sbin:/usr/bin
mount -t proc proc /proc; mount -t sysfs sys /sys; modprobe -a virtio_net virtio_rng
ip link set lo up; ip link set eth0 up; ip address add {ADDRESS}/24 dev eth0
calls=fsync,fdatasync
${{WITHOUT_FSYNC:+strace -f --seccomp-bpf -o /dev/null -e $calls -e inject=$calls:retval=0}} \\
    tidings agent --name a --data-dir /var/lib/tidings --http {ADDRESS} --http-tokens /etc/tokens \\
    --voter --strong strong/ --store
"""


class Kind(NamedTuple):
    write: str
    read: str


KINDS = {
    "registration": Kind("agent/service/register", "agent/service/{}"),
    "gossip key": Kind("kv/gossip/{}", "kv/gossip/{}?raw"),
    "strong key": Kind("kv/strong/{}", "kv/strong/{}?raw"),
    "key of the store": Kind("tidings/store/{}", "tidings/store/{}"),
}


def ask(method: str, path: str, body: object = None) -> tuple[int, str]:
    try:
        status, text = request(
            f"{ADDRESS}:8500", method, f"/v1/{path}", body, {"X-Consul-Token": TOKEN}
        )
    except (OSError, http.client.HTTPException):
        return 0, ""
    return status, text


class Writers:
    def __init__(self, guest: Guest) -> None:
        self.guest = guest
        self.dice = random.Random(1)
        self.numbers = itertools.count()
        self.acknowledged: dict[str, list[str]] = {kind: [] for kind in KINDS}

    def start(self, kernel_flags: str = "") -> None:
        self.guest.power_on(f"init=/power {kernel_flags}")
        wait("the agent answers", lambda: ask("GET", "agent/self")[0] == 200, 0.5, 180)

    def write_until_cut(self) -> dict[str, list[str]]:
        """Returns what was acknowledged since the start."""
        written: dict[str, list[str]] = {kind: [] for kind in KINDS}
        is_cut = threading.Event()

        def keep_writing(kind: str) -> None:
            while not is_cut.is_set():
                name = f"write-{next(self.numbers)}"
                body = {"Name": name} if kind == "registration" else name
                if ask("PUT", KINDS[kind].write.format(name), body)[0] == 200:
                    written[kind].append(name)

        # They are not joined, because a request to a dead machine ends only with its timeout.
        for kind in KINDS:
            threading.Thread(target=keep_writing, args=[kind], daemon=True).start()
        wait(lambda: f"each kind is written: {written}", lambda: all(written.values()), 0.05, 120)
        time.sleep(self.dice.uniform(0.2, 1.5))

        self.guest.cut_power()
        is_cut.set()
        time.sleep(0.2)  # for the answers that were on their way
        for kind, names in written.items():
            self.acknowledged[kind] += names
        return written


def is_present(kind: str, name: str) -> bool:
    answers: list[tuple[int, str]] = []

    def is_certain() -> bool:
        answers.append(ask("GET", KINDS[kind].read.format(name)))
        return answers[-1][0] in [200, 404]

    wait(lambda: f"the {kind} {name} can be read: {answers[-1]}", is_certain, 0.2, 120)
    status, text = answers[-1]
    return status == 200 and name in text


def lost(written: dict[str, list[str]]) -> dict[str, int]:
    counts = {
        kind: sum(not is_present(kind, name) for name in names) for kind, names in written.items()
    }
    return {kind: count for kind, count in counts.items() if count}


def first_loss(written: dict[str, list[str]]) -> str | None:
    """Without fsync, files can also be so damaged that the agent refuses to answer from them."""
    for kind, names in written.items():
        try:
            if missing := lost({kind: names}):
                return f"it has lost {missing}"
        except Failed as unreadable:
            return str(unreadable)
    return None


def main(cuts: int = 20) -> None:
    guest = Guest()
    guest.add_file("power", INIT, 0o755)
    guest.add_file("etc/tokens", f"management {TOKEN}\n", 0o600)

    writers = Writers(guest)
    writers.start()
    for path, body in [("consensus/init", {"voters": ["a"]}), ("ring/commit", None)]:
        answer = ask("PUT", f"tidings/{path}", body)
        require(answer[0] == 200, f"{path}: {answer}")

    for cut in range(1, cuts + 1):
        written = writers.write_until_cut()
        writers.start()
        missing = lost(writers.acknowledged if cut == cuts else written)
        require(not missing, f"cut {cut} has lost {missing}")
    counts = {kind: len(names) for kind, names in writers.acknowledged.items()}
    print(f"{cuts} power cuts have lost none of these writes: {counts}")

    guest.cut_power()
    writers.start("WITHOUT_FSYNC=1")
    written = writers.write_until_cut()
    writers.start()
    loss = first_loss(written)
    require(loss, "nothing is lost without fsync, so the cuts prove nothing")
    print(f"without fsync, the same test fails after one cut: {loss}")


main(*map(int, sys.argv[1:]))
