"""Moves three hosts from a real Consul to Tidings, with the steps of docs/guides/from-consul.md.

Clients on each host look up a service throughout. They must always find its three instances, and
never a fourth that is in maintenance. Each host has its own network and /etc, so this needs root.
"""

import json
import subprocess
import sys
from collections import Counter
from pathlib import Path

from tests.harness import TIDINGS, Host, Process, add_switches, call, peers, require, steps, wait

# The last host is Consul's server, which the guide stops last.
HOSTS = {"10.0.0.1": "one", "10.0.0.2": "two", "10.0.0.3": "three"}
MIGRATION = [
    "run-tidings-alongside-consul",
    "move-the-clients",
    "remove-consul",
    "roll-back-to-consul",
]
KEYS = {"app/color": (0, "green"), "app/size": (42, "10"), "größe": (2**64 - 1, "two words")}
CONSUL = """
datacenter = "dc1"
data_dir = "{directory}/consul"
bind_addr = "{address}"
retry_join = ["10.0.0.3"]
retry_interval = "1s"
server = {server}
bootstrap = {server}
disable_update_check = true
performance {{ raft_multiplier = 1 }}
"""
SERVICE = """
service {
  name = "web"
  port = 8080
  tags = ["v2"]
  check {
    tcp      = "localhost:8080"
    interval = "1s"
    success_before_passing = 3
  }
}
"""
DRAINED = 'services { name = "web" id = "drained" address = "10.0.0.9" port = 8080 }'
CONSUL_PORTS, TIDINGS_PORTS = ["8500", "8600"], ["8510", "8610"]
# What docs/operating/without-setup.md leaves in the settings.
INSTALLED_SETTINGS = """
data_dir = "{directory}/tidings"
cluster = "production"
keyring = "{directory}/../keyring"
bind = "0.0.0.0:7946"
join = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
seed_majority = true
"""
# The hosts have no systemd. This does what it would, in the directory of a host.
SYSTEMCTL = """#!/bin/bash
verb=$1 unit=${!#}
if [ "$verb" = set-environment ]; then echo "${@:2}" > environment; exit; fi
if [ "$verb $unit" = "disable consul" ]; then # many units of Consul stop it like this
    grep -qx ExecStop= /etc/systemd/system/consul.service.d/*.conf || consul leave
fi
if [ -e "$unit.pid" ]; then
    kill "$(cat "$unit.pid")"
    SECONDS=0
    while readlink "/proc/$(cat "$unit.pid")/exe"; do
        # Consul's server sometimes hangs as it stops, and systemd would kill it too.
        if [ "$unit" = consul ] && [ "$SECONDS" -ge 20 ]; then kill -KILL "$(cat "$unit.pid")"; fi
        sleep 0.05
    done > /dev/null
    rm "$unit.pid"
fi
[[ $verb = *start ]] || exit 0
case $unit in
    consul) words="agent -config-dir=/etc/consul.d" ;;
    tidings) words="agent --config=/etc/tidings/agent.toml" ;;
esac
env -i PATH="$PATH" $(cat environment) "$unit" $words >> "$unit.log" 2>&1 &
echo $! > "$unit.pid"
"""
# One shell's variables and functions carry over to the next, as if a reader typed into the same.
SESSION = "source session; trap '{ export -p; declare -f; } > session' EXIT\n"


class Machine(Host):
    """A host with Consul and the service, and with Tidings installed."""

    def __init__(self, name: str, address: str) -> None:
        super().__init__(name, address)
        (self.directory / "session").touch()
        (self.directory / "environment").touch()
        facts = {"directory": self.directory, "address": address}
        server = json.dumps(address == "10.0.0.3")
        self.write("/etc/consul.d/consul.hcl", CONSUL.format(**facts, server=server))
        self.write("/etc/consul.d/web.hcl", SERVICE)
        self.write("/etc/tidings/agent.toml", INSTALLED_SETTINGS.format(**facts))
        self.start("web", [sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "8080"])

    def type(self, command: str, expected: str = "") -> None:
        """A command that only prints something is repeated until it prints what is expected."""

        def works() -> bool:
            succeeded, printed = self.attempt(SESSION + command, seconds=60)
            require(succeeded or expected, f"on {self}: {command}\n{printed}")
            return succeeded and expected in ["", printed]

        wait(f"`{command}` prints {expected!r} on {self}", works, pause=0.2, seconds=60)

    def finds_all_instances(self, port: int = 8500) -> None:
        self.type(f"curl -s 'localhost:{port}/v1/health/service/web?passing' | jq length", "3")


def start_with_consul() -> dict[str, Machine]:
    add_switches()
    call([TIDINGS, "keyring", "add", "keyring"], stdout=subprocess.DEVNULL)
    hosts = {address: Machine(name, address) for address, name in HOSTS.items()}
    hosts["10.0.0.2"].write("/etc/consul.d/web.hcl", DRAINED, "a")
    for host in hosts.values():
        host.type("systemctl restart consul")
    hosts["10.0.0.2"].type("consul maint -enable -service drained -reason broken | wc -l", "1")
    for host in hosts.values():
        host.type("curl -s localhost:8500/v1/health/service/web | jq length", "4")
        host.finds_all_instances()
    for key, (flags, value) in KEYS.items():
        hosts["10.0.0.2"].type(f"consul kv put -flags={flags} {key} '{value}'")
    return hosts


def follow_guide(hosts: dict[str, Machine], part: list[tuple[str, str, str]]) -> None:
    for label, first, second in part:
        only = label.removeprefix("back").strip()
        for host in [hosts[only]] if only else hosts.values():
            if first.startswith("/etc/"):
                host.write(first, second, "a")
            else:
                host.type(first, second)
        if first == "systemctl restart tidings":  # systemd returns when the agent is ready
            for host in hosts.values():
                host.type("curl -s -o /dev/null -w '%{http_code}' localhost:8510/readyz", "200")


def lookups(client: Process) -> list[str]:
    return list(client.log.read_text().split("\n")[:-1])


def let_look_up(clients: list[Process]) -> None:
    for client in clients:
        enough = len(lookups(client)) + 60
        wait("a client goes on", lambda client=client, n=enough: len(lookups(client)) >= n)


def check_after_boot(hosts: list[Machine]) -> None:
    """A boot ends the redirection, and systemd forgets its variables."""
    for host in hosts:
        host.type("nft flush ruleset && systemctl set-environment && systemctl restart tidings")
        host.finds_all_instances()
        host.type("dig +short @127.0.0.1 -p 8600 web.service.consul | wc -l", "3")
        for key, (flags, value) in KEYS.items():
            host.type(f"consul kv get {key}", value)
            host.type(f"consul kv get -detailed {key} | sed -n 's/^Flags *//p'", str(flags))


def check_other_addresses(host: Machine, neighbour: Machine) -> None:
    """A web server stands for an agent that listens there."""
    for address in ["::1", host.address]:
        host.start("stand-in", [sys.executable, "-m", "http.server", "--bind", address, "8510"])
    for client, address in [(host, "[::1]"), (host, host.address), (neighbour, host.address)]:
        client.type(f"curl -s -o /dev/null -w '%{{http_code}}' 'http://{address}:8500/'", "200")


def go_back_and_return(hosts: dict[str, Machine], part: list[tuple[str, str, str]]) -> None:
    host = hosts["10.0.0.2"]
    # With any other rule for NAT, as Docker has, connections stay redirected.
    chain = "chain other { type nat hook output priority 0; tcp dport 1 redirect to 2; }"
    host.type(f"nft 'table ip docker {{ {chain}; }}'")
    host.type("consul kv put watched first && consul kv delete größe")
    hosts["10.0.0.1"].type("consul kv get -keys | xargs", "app/ watched")

    show = "jq -r '.Value | @base64d' > seen"
    watch = host.start("watch", ["consul", "watch", "-type=key", "-key=watched", show])
    host.type("cat seen", "first")
    follow_guide(hosts, part)

    host.type("curl -s localhost:8500/v1/agent/self | jq '.Stats | has(\"tidings\")'", "false")
    host.type("consul kv get -keys | xargs", "app/ watched")
    host.type("consul kv put watched second")
    host.type("cat seen", "second")
    watch.stop()

    for machine in hosts.values():
        machine.type("nft -f /etc/tidings/redirect.nft")
    hosts["10.0.0.1"].type("tidings kv import @consul.json")


def remove_drained(host: Machine) -> None:
    """The guide's last command lists only the three others."""
    host.type("tidings maintenance list | tail -n 1 | xargs", "two drained broken")
    host.write("/etc/tidings/services/web.hcl", SERVICE)
    host.type("tidings reload")


def follow_with_clients(
    hosts: dict[str, Machine], part: list[tuple[str, str, str]], *all_ports: list[str]
) -> int:
    """Returns the number of lookups."""
    command = [sys.executable, str(Path(__file__).with_name("lookups.py"))]
    clients = [
        host.start("client", [*command, *ports]) for host in hosts.values() for ports in all_ports
    ]
    let_look_up(clients)
    follow_guide(hosts, part)
    let_look_up(clients)
    for client in clients:
        client.stop()
    results = Counter(line for client in clients for line in lookups(client))
    if wrong := {line: times for line, times in results.items() if not line.endswith(" 3")}:
        raise SystemExit(f"FAILED: these lookups did not find three instances: {wrong}")
    return results.total()


def main() -> None:
    peers.offer("consul", "dig", "nft")
    peers.add_script("systemctl", SYSTEMCTL)
    hosts = start_with_consul()

    trial = list(steps("guides/beside-consul#mirror-the-services"))
    guide = list(steps("guides/beside-consul#compare-the-catalogs"))
    guide += [step for section in MIGRATION for step in steps(f"guides/from-consul#{section}")]
    removal = next(at for at, step in enumerate(guide) if "stop.conf" in step[1])
    back = next(at for at, step in enumerate(guide) if step[0].startswith("back"))

    total = follow_with_clients(hosts, trial, CONSUL_PORTS)
    for host in hosts.values():
        host.finds_all_instances(8510)
    # From now on some clients ask Tidings itself, as the proxy of the trial does.
    total += follow_with_clients(hosts, guide[:removal], CONSUL_PORTS, TIDINGS_PORTS)
    remove_drained(hosts["10.0.0.2"])
    check_other_addresses(hosts["10.0.0.1"], hosts["10.0.0.2"])
    go_back_and_return(hosts, guide[back:])
    total += follow_with_clients(hosts, guide[removal:back], CONSUL_PORTS)
    check_after_boot(list(hosts.values()))
    print(f"docs/guides/from-consul.md works: all {total} lookups found all instances")


if __name__ == "__main__":
    main()
