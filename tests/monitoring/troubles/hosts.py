"""Troubles of processes and networks."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager

from tests.harness import Host, wait
from tests.store.agents import data_of

from .cluster import Cluster, problems_of
from .operating import ENDED_WITHIN, Advice, Operator


def member_killed(c: Cluster, operator: Operator) -> None:
    with c.suffering("SIGKILL", [c.n6]):
        advice = operator.is_told("members_failed", "MembersFailed", [c.n1, c.n5], c.n6)
        advice.run("why")
        advice.says("start")


def member_frozen(c: Cluster, operator: Operator) -> None:
    with c.suffering("SIGSTOP", [c.n4]):
        operator.is_told("members_failed", "MembersFailed", [c.n1, c.n6], c.n4).says("start")


def host_silent(c: Cluster, operator: Operator) -> None:
    with c.suffering("partition", [c.n5]):
        told = operator.is_told("store_copies_missing", "StoreCopiesMissing", [c.n1, c.n6], c.n5)
        told.says("start|network")


def agent_cut_off(c: Cluster, operator: Operator) -> None:
    with c.suffering("partition", [c.n6]):
        operator.is_told("cut_off", "ClusterSplit", [c.n6]).says("network")


def member_lost(c: Cluster, operator: Operator) -> None:
    lose(c, c.n6)
    operator.is_told("members_failed", "MembersFailed", [c.n1], c.n6).run("force-leave")
    wait_until_ok(c.n1)
    c.start(c.n6)


def leader_killed(c: Cluster, operator: Operator) -> None:
    leader = c.leader()
    with c.suffering("SIGKILL", [leader]):
        told = operator.is_told("consensus_voter_silent", "VoterSilent", [*c.running], leader)
        told.says("start")


def voter_stopped(c: Cluster, operator: Operator) -> None:
    with stopped(c, c.n3):
        operator.is_told("consensus_voter_silent", "VoterSilent", [*c.running], c.n3).says("start")


def two_voters_stopped(c: Cluster, operator: Operator) -> None:
    with stopped(c, c.n1, c.n2):
        operator.is_told("consensus_no_quorum", "NoQuorum", [*c.running], c.n2).says("start")


def two_logs_lost(c: Cluster, operator: Operator) -> None:
    with stopped(c, c.n2, c.n3):
        for host in [c.n2, c.n3]:
            (data_of(host) / "consensus.redb").unlink()
    advice = operator.is_told("consensus_no_quorum", "NoQuorum", [c.n1, c.n4])
    advice.run("consensus recover", "--yes")
    Advice(c.n1, "consensus_locks_withheld").run("consensus allow-locks", "--yes")
    c.n1.run("tidings consensus voters set n1 n2 n3")  # for the next trouble


def owner_stopped(c: Cluster, operator: Operator) -> None:
    with stopped(c, c.n4):
        told = operator.is_told("store_copies_missing", "StoreCopiesMissing", [*c.running], c.n4)
        told.says("start")


def two_owners_stopped(c: Cluster, operator: Operator) -> None:
    with stopped(c, c.n4, c.n5):
        operator.is_told("store_no_quorum", "StoreNoQuorum", [*c.running], c.n5).says("start")


def owner_lost(c: Cluster, operator: Operator) -> None:
    lose(c, c.n5)
    advice = operator.is_told("store_copies_missing", "StoreCopiesMissing", [c.n1, c.n6], c.n5)
    replace(c, advice, [c.n5])


def two_owners_lost(c: Cluster, operator: Operator) -> None:
    lose(c, c.n4)
    lose(c, c.n5)
    advice = operator.is_told("store_no_quorum", "StoreNoQuorum", [c.n1, c.n6], c.n5)
    replace(c, advice, [c.n4, c.n5])


def replace(c: Cluster, advice: Advice, owners: list[Host]) -> None:
    """The advice alone must end the trouble. Only then do new hosts join."""
    advice.run("ring commit --remove")
    for host in owners:
        Advice(c.n1, "members_failed").run(f"force-leave {host}")
    wait_until_ok(c.n1)
    for host in owners:
        c.start(host)
    c.wait_for_plan(5)
    c.n1.run("tidings ring commit")


def wait_until_ok(host: Host) -> None:
    wait(lambda: f"the end of {problems_of(host)}", lambda: not problems_of(host), 1, ENDED_WITHIN)


def udp_blocked(c: Cluster, operator: Operator) -> None:
    with dropping(c.n4, "udp dport 7946"):
        operator.is_told("datagrams_blocked", "AlarmRepeats", [c.n4]).says("open UDP port 7946")


def tcp_blocked(c: Cluster, operator: Operator) -> None:
    with dropping(c.n5, "ip protocol tcp"):
        told = operator.is_told("store_copies_missing", "StoreCopiesMissing", [c.n1], c.n5)
        told.says("TCP port")


def one_link_cut(c: Cluster, operator: Operator) -> None:
    leader = c.leader()
    other = next(host for host in c.voters if host is not leader)
    with dropping(other, f"ip saddr {leader.address}"):
        told = operator.is_told("store_copies_missing", "StoreCopiesMissing", [leader], other)
        told.says(f"TCP port.*{other}")


def lose(c: Cluster, host: Host) -> None:
    c.kill(host)
    shutil.rmtree(data_of(host))


@contextmanager
def stopped(c: Cluster, *hosts: Host) -> Iterator[None]:
    for host in hosts:
        c.stop(host)
    yield
    for host in hosts:
        c.start(host)


@contextmanager
def dropping(host: Host, packets: str) -> Iterator[None]:
    chain = f"type filter hook input priority 0; iifname eth0 {packets} drop;"
    host.run(f"nft 'table ip trouble {{ chain input {{ {chain} }}; }}'")
    yield
    host.run("nft delete table ip trouble")


TROUBLES = [
    member_killed,
    member_frozen,
    host_silent,
    agent_cut_off,
    leader_killed,
    voter_stopped,
    two_voters_stopped,
    two_logs_lost,
    owner_stopped,
    two_owners_stopped,
    member_lost,
    owner_lost,
    two_owners_lost,
    udp_blocked,
    tcp_blocked,
    one_link_cut,
]
