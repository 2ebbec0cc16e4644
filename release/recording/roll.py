"""Two of three members that have voted to add two more to the roll, and lack the outcome.

crates/agent/tests/agent/releases/roll.rs expects what is written here.
"""

import shutil
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from tests.harness import Agent, wait_long

from .agent import running

# Places in a datagram without encryption, in bits from the start of its UDP header.
FRAME_KIND = "@th,256,8"
HAS_ACCEPTED = "@th,448,8"
MEMBERS_ADDED = "@th,536,8"
CALL = f"meta l4proto udp {FRAME_KIND} 65"
VOTE = f"meta l4proto udp {FRAME_KIND} 66 {HAS_ACCEPTED} 1"
# On a stream, the packet follows its length.
STREAMED_CALL = "meta l4proto tcp @ih,224,8 65"
# A call without answers has ended after this time.
CALL_SECONDS = 4


def record(binary: str, folder: Path) -> None:
    (folder / "agent.toml").write_text('[gossip]\nsplit_policy = "keep-majority"\n')
    flags = ["--config", "agent.toml"]

    with ExitStack() as stack:
        stack.callback(nft, "delete table ip roll")
        filter_packets()

        a = stack.enter_context(running(binary, folder / "a", *flags))
        b = stack.enter_context(running(binary, folder / "b", *flags, "--join", a.gossip))
        c = stack.enter_context(running(binary, folder / "c", *flags, "--join", a.gossip))
        wait_long("the first three count", lambda: all(map(owns, [a, b, c])))

        # Calls wait until both newcomers are there, so that one proposal adds both.
        filter_packets(f"{STREAMED_CALL} drop", f"{CALL} drop")
        d = stack.enter_context(running(binary, folder / "d", *flags, "--join", a.gossip))
        e = stack.enter_context(running(binary, folder / "e", *flags, "--join", a.gossip))
        wait_long("all know each other", lambda: all(map(sees_five, [a, b, c, d, e])))
        time.sleep(CALL_SECONDS)  # a call that has begun before e joined would add only d

        # No caller learns that its proposal was accepted.
        counters = [f"udp sport {port(voter)} {VOTE} {MEMBERS_ADDED} 2 counter" for voter in [a, b]]
        filter_packets(f"{STREAMED_CALL} drop", *counters, f"{VOTE} drop")
        wait_long("a and b have voted", lambda: "packets 0 " not in nft("list table ip roll"))
        for voter in [a, b]:
            voter.put("/v1/kv/barrier", "acknowledged once the vote is on the disk")

    for name in "cde":
        shutil.rmtree(folder / name)


def owns(agent: Agent) -> bool:
    return bool(agent.ask("GET", "/v1/tidings/status")["owning"] == "yes")


def sees_five(agent: Agent) -> bool:
    return len(agent.ask("GET", "/v1/tidings/members?status=alive")) == 5


def port(agent: Agent) -> str:
    return agent.gossip.rpartition(":")[2]


def filter_packets(*rules: str) -> None:
    """Replaces the earlier rules in one step."""
    chain = "; ".join(["type filter hook input priority 0", *rules])
    nft(f"add table ip roll; flush table ip roll; table ip roll {{ chain input {{ {chain}; }}; }}")


def nft(script: str) -> str:
    return subprocess.check_output(["nft", "--file", "-"], input=script, text=True)
