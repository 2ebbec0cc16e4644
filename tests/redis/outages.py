"""On full disks and without a quorum, clients raise an error, and Laravel's limit of 5 holds."""

import shutil
import subprocess
from collections import Counter
from pathlib import Path

from tests.harness import LONG_PATIENCE, Cluster, call, isolation, require, wait
from tests.redis.programs import launcher
from tests.redis.servers import start

FILLER_BYTES = 128 << 20  # of another program
LITTLE_ROOM = 8 << 20  # less than a member's reserve on a disk of that size
CLIENTS = {
    "php": ["phpredis", "Predis"],
    "python-programs": ["redis-py"],
    "node-programs": ["ioredis", "node-redis"],
    "ruby": ["redis-rb"],
}


def expect(port: int, user: str, **outcomes: int) -> None:
    """Tries eight logins. Each is allowed, is limited, or raises an error with some first word."""
    words = [*launcher("php"), "laravel-logins", *[str(port)] * 3, user]
    printed = subprocess.check_output(words, text=True, timeout=LONG_PATIENCE)
    seen = Counter(printed.splitlines()[0].split())
    require(seen == Counter(outcomes), f"the logins of {user}: {printed}, expected {outcomes}")


def expect_errors(port: int) -> None:
    for peer, clients in CLIENTS.items():
        words = [*launcher(peer), "outage", *[str(port)] * 3]
        printed = subprocess.check_output(words, text=True, timeout=LONG_PATIENCE)
        raised = printed.count("nothing was changed")
        require(raised == len(clients), f"only {raised} of {clients} raise the error: {printed}")


def fill_disks(cluster: Cluster) -> None:
    """Shrinks the file system in memory that this part has for itself."""
    require(isolation.PLACE == "memory", "this part needs its own mounts: start it with tests/run")
    call(["fallocate", "--length", FILLER_BYTES, "filler"])
    size = shutil.disk_usage(".").used + LITTLE_ROOM
    call(["mount", "--no-mtab", "--options", f"remount,size={size}", Path.cwd()])

    def are_full() -> bool:
        members = cluster.agents["a"].ask("GET", "/v1/tidings/ring")["members"]
        return all(member["report"] and member["report"]["full"] for member in members)

    wait("all members are full", are_full)


def kill_majority(cluster: Cluster) -> None:
    """Until their failure is known, a write to these members may end as UNCERTAIN."""
    cluster.kill("bc")

    def have_failed() -> bool:
        members = cluster.agents["a"].ask("GET", "/v1/tidings/members")
        return sum(member["status"] == "failed" for member in members) == 2

    wait("both members are listed as failed", have_failed)


def main() -> None:
    with Cluster() as cluster:
        port = start(cluster, "abc")[0]
        expect(port, "ada", allowed=5, limited=3)

        fill_disks(cluster)
        expect(port, "ada", limited=8)
        expect(port, "eve", OOM=8)
        expect_errors(port)

        kill_majority(cluster)
        expect(port, "ada", NOREPLICAS=8)
        expect(port, "eve", NOREPLICAS=8)
        expect_errors(port)
    print("six clients and Laravel's limiter raise an error on full disks and without a quorum")


if __name__ == "__main__":
    main()
