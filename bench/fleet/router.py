"""The network of the run, which routes between the hosts and counts what they send."""

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from secure_hosts import Member

from tests.harness import call, peers

ZONES = 3
CROSSINGS = "\n".join(
    f"ip saddr 10.{zone}.0.0/16 ip daddr != 10.{zone}.0.0/16 counter name crossing"
    for zone in range(ZONES)
)
RULES = f"""
table ip fleet {{
    counter sent {{}}
    counter crossing {{}}
    counter opening {{}}
    set silent {{ type ipv4_addr; }}
    chain routed {{
        type filter hook forward priority 0;
        ip saddr @silent drop
        ip daddr @silent drop
        counter name sent
        tcp flags & (syn | ack) == syn counter name opening
        {CROSSINGS}
    }}
}}
"""


def create() -> None:
    """On a switch, 50 hosts would overflow the kernel's usual table of neighbours."""
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    call([*peers.command("nft"), "-f", "-"], input=RULES, text=True)


def add_host(name: str, zone: int, number: int) -> Member:
    subnet = f"10.{zone}.{number}"
    member = Member(name, f"{subnet}.2")
    outside = f"""link add {name} up type veth peer eth0 netns {member.network.pid}
        address add {subnet}.1/24 dev {name}"""
    inside = f"""link set eth0 up
        address add {member.address}/24 dev eth0
        route add 10.0.0.0/8 via {subnet}.1"""

    call(["ip", "-batch", "-"], input=outside, text=True)
    call([*member.network.inside, "ip", "-batch", "-"], input=inside, text=True)
    return member


def remove_host(member: Member) -> None:
    # The kernel would take its time, and the next cluster uses the same addresses.
    call(["ip", "link", "delete", member.name])
    member.close()


def silence(members: Sequence[Member]) -> None:
    """Drops all packets from and to exactly these hosts."""
    added = [f"add element ip fleet silent {{ {member.address} }}" for member in members]
    script = "\n".join(["flush set ip fleet silent", *added, ""])
    call([*peers.command("nft"), "-f", "-"], input=script, text=True)


def counters() -> dict[str, Any]:
    """The `bytes` and `packets` of each counter."""
    listed = subprocess.check_output([*peers.command("nft"), "--json", "list", "counters"])
    found = [item["counter"] for item in json.loads(listed)["nftables"] if "counter" in item]
    return {counter["name"]: counter for counter in found}
