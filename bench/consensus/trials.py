"""The single measurements that the comparison repeats."""

import random
import statistics
import subprocess
import time
from typing import NamedTuple

from voters import Cluster, Failure, Server

from tests.harness import CHECKOUT, usage, wait

CLIENTS = 32
LOAD = str(CHECKOUT / "target/bench-consensus")


class Rate(NamedTuple):
    per_second: float
    # Microseconds of CPU time for each answer.
    voters_cpu: float
    client_cpu: float


def rate(cluster: Cluster, mode: str, keys: int, seconds: int) -> Rate:
    """Runs one mode of load.rs against the leader."""
    command = [LOAD, cluster.protocol, mode, cluster.settled_leader().address]
    command += map(str, (CLIENTS, keys, seconds))
    before = sum(usage.cpu_seconds(voter.pid) for voter in cluster.voters)
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as load:
        assert load.stdout
        line = load.stdout.readline()
        voters = sum(usage.cpu_seconds(voter.pid) for voter in cluster.voters) - before
        client = usage.cpu_seconds(load.pid)
    if load.returncode:
        raise SystemExit(f"FAILED: {mode} at {cluster.name}")
    answers, took = map(float, line.split())
    return Rate(answers / took, voters / answers * 1e6, client / answers * 1e6)


def megabytes(cluster: Cluster, field: str) -> float:
    """A field of smaps_rollup, as the mean of the voters."""
    return statistics.mean(usage.memory_bytes(voter.pid, field) for voter in cluster.voters) / 1e6


def time_without_writes(fail: Failure, cluster: Cluster) -> float:
    """Makes the leader fail, and starts it again after the first write."""
    cluster.settled_leader()
    time.sleep(1 + random.random())  # so the failure falls anywhere between heartbeats and probes
    leader = cluster.settled_leader()
    others = [voter.address for voter in cluster.voters if voter is not leader]
    command = [LOAD, cluster.protocol, "first", *others]
    failed = time.monotonic()
    fail(leader)
    if subprocess.call(command):
        raise SystemExit(f"FAILED: {cluster.name} has not replaced its leader")
    took = time.monotonic() - failed
    leader.kill()
    cluster.start(leader)
    cluster.settled_leader()
    return took


def times_until_locks_pass(
    fail: Failure, cluster: Cluster, run: str, delays: list[str]
) -> list[float]:
    """The agent that fails is no voter, and holds one lock for each lock delay."""
    leader, holder = cluster.settled_leader(), cluster.server(f"holder-{run}")
    cluster.start(holder)
    keys = [f"/v1/kv/bench/lock-{run}-{delay}" for delay in delays]
    for key, delay in zip(keys, delays, strict=True):
        if holder.ask("PUT", f"{key}?acquire={session(holder, delay)}") is not True:
            raise SystemExit(f"FAILED: {holder.title} cannot acquire {key}")
    waiter = session(leader, "1ms")
    time.sleep(2 + random.random())
    if any(leader.ask("PUT", f"{key}?acquire={waiter}") is not False for key in keys):
        raise SystemExit(f"FAILED: {cluster.name} does not refuse a lock that is held")
    failed, times = time.monotonic(), []
    fail(holder)
    for key in keys:
        path = f"{key}?acquire={waiter}"
        wait(f"{key} passes in {cluster.name}", lambda path=path: leader.ask("PUT", path) is True)
        times.append(time.monotonic() - failed)
    holder.kill()
    return times


def session(agent: Server, delay: str) -> str:
    """Creates a session that lasts as long as its agent. A new agent may refuse at first."""
    created: dict[str, str] = {}

    def create() -> bool:
        created.update(agent.ask("PUT", "/v1/session/create", {"LockDelay": delay}) or {})
        return bool(created)

    wait(f"{agent.title} creates a session", create)
    return created["ID"]
