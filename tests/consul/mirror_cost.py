"""Prints the CPU time that the mirror of 200 services adds to an idle agent from `setup`.

It also requires that an idle mirror writes nothing, and changes nothing that other hosts see.
"""

import time
from collections.abc import Callable

from tests.consul.mirrored import OPEN_PORT, Mirrored
from tests.harness import Host, require, wait_long
from tests.harness.usage import cpu_seconds

SERVICES = 200
SECONDS = 60
SETTLING_SECONDS = 10


def percent_of_core(host: Host, each_second: Callable[[int], object] = lambda _: None) -> float:
    pid = int(host.run("cat /run/tidings.pid"))
    began, used = time.monotonic(), cpu_seconds(pid)
    for second in range(SECONDS):
        each_second(second)
        time.sleep(1)
    return 100 * (cpu_seconds(pid) - used) / (time.monotonic() - began)


def traces(host: Host, peer: Host) -> dict[str, object]:
    """The time and the size of each file of the agent, and the indexes that a peer has."""
    folders = [host.directory / "var/lib/tidings", host.directory / "var/log/tidings"]
    files = [file for folder in folders for file in folder.rglob("*") if file.is_file()]
    found: dict[str, object] = {
        file.name: (file.stat().st_mtime_ns, file.stat().st_size) for file in files
    }
    entries = peer.ask_agent("/v1/health/service/web")
    return {**found, "indexes": [entry["Service"]["ModifyIndex"] for entry in entries]}


def main() -> None:
    cluster = Mirrored("ab", "--voters 1")
    peer, host, consul = cluster.hosts["a"], cluster.hosts["b"], cluster.consuls["b"]

    for number in range(SERVICES):
        check = {"TCP": OPEN_PORT, "Interval": "10s"}
        service = {"ID": f"web-{number}", "Name": "web", "Port": 1000 + number, "Check": check}
        consul.ask("PUT", "agent/service/register", {**service, "Tags": ["v2"], "Meta": {"a": "b"}})
    consul.ask("PUT", "agent/check/register", {"Name": "ttl", "TTL": "1h", "ServiceID": "web-0"})

    def report(number: int) -> None:
        consul.ask("PUT", f"agent/check/pass/ttl?note={number}")

    def healthy() -> int:
        return len(peer.ask_agent("/v1/health/service/web?passing") or [])

    report(0)
    wait_long("all are mirrored", lambda: healthy() == SERVICES, 1)
    time.sleep(SETTLING_SECONDS)
    before = traces(host, peer)
    idle = percent_of_core(host)
    with_outputs = percent_of_core(host, report)
    after = traces(host, peer)
    changed = [name for name in after if before.get(name) != after[name]]
    require(not changed, f"without a change of health, these have changed: {changed}")

    cluster.operator.type("sed -i '/^mirror_consul/d' cluster/setup.toml")
    cluster.operator.type("tidings setup apply cluster && deploy")
    wait_long("the mirror has ended", lambda: healthy() == 0, 1)
    time.sleep(SETTLING_SECONDS)
    without = percent_of_core(host)

    print(f"without the mirror:                 {without:.2f} % of a core")
    print(f"with {SERVICES} services:                  {idle:.2f} %")
    print(f"and with a new output each second:  {with_outputs:.2f} %")


if __name__ == "__main__":
    main()
