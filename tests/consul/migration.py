"""Moves three hosts from a real Consul to Tidings, with the steps of docs/guides/from-consul.md.

A client on each host looks up a service throughout, and must always find all three instances. Each
host has its own network and its own /etc, so this needs root.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from tests.harness import real_consul
from tests.harness.support import (
    DEBIAN,
    TIDINGS,
    Process,
    call,
    once,
    program,
    skip,
    steps,
    unpack,
    wait,
)

# The last host is Consul's server, which the guide stops last.
HOSTS = {"10.0.0.1": "one", "10.0.0.2": "two", "10.0.0.3": "three"}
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
  }
}
"""
# What docs/start/installing.md leaves in the settings.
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
if [ -e "$unit.pid" ]; then
    kill "$(cat "$unit.pid")"
    while readlink "/proc/$(cat "$unit.pid")/exe"; do sleep 0.05; done > /dev/null
    rm "$unit.pid"
fi
[ "$verb" = restart ] || exit 0
case $unit in
    consul) flag=-config-dir=/etc/consul.d ;;
    tidings) flag=--config=/etc/tidings/agent.toml ;;
esac
env -i PATH="$PATH" $(cat environment) "$unit" agent "$flag" >> "$unit.log" 2>&1 &
echo $! > "$unit.pid"
"""
# One shell's variables and functions carry over to the next, as if a reader typed into the same.
SESSION = "source session; trap '{ export -p; declare -f; } > session' EXIT; set -o pipefail\n"


class Host:
    def __init__(self, address: str, name: str) -> None:
        self.name, self.directory = name, Path(name).resolve()
        shutil.copytree("/etc", self.directory / "etc", symlinks=True)
        process = subprocess.Popen(["unshare", "--net", "--uts", "--mount", "sleep", "infinity"])
        pid = str(process.pid)
        wait(f"{name} exists", lambda: Path(f"/proc/{pid}/comm").read_text() == "sleep\n")
        call(["ip", "link", "add", name, "type", "veth", "peer", "eth0", "netns", pid])
        call(["ip", "link", "set", name, "master", "switch", "up"])
        self.inside = ["nsenter", "--target", pid, "--net", "--uts", "--mount"]
        self.inside += ["env", "--chdir", str(self.directory)]
        (self.directory / "session").touch()
        (self.directory / "environment").touch()
        self.run(f"mount --bind etc /etc && hostname {name} && ip link set lo up")
        self.run(f"ip link set eth0 up && ip addr add {address}/24 dev eth0")
        facts = {"directory": self.directory, "address": address}
        server = json.dumps(address == "10.0.0.3")
        self.add("/etc/consul.d/consul.hcl", CONSUL.format(**facts, server=server))
        self.add("/etc/consul.d/web.hcl", SERVICE)
        self.add("/etc/tidings/agent.toml", INSTALLED_SETTINGS.format(**facts))
        self.start("web", ["-m", "http.server", "--bind", "127.0.0.1", "8080"])

    def add(self, path: str, text: str) -> None:
        file = self.directory / path.removeprefix("/")
        file.parent.mkdir(exist_ok=True)
        with file.open("a") as opened:
            opened.write(text)

    def start(self, name: str, arguments: list[str]) -> Process:
        return Process(f"migration-{self.name}-{name}", [*self.inside, sys.executable, *arguments])

    def run(self, command: str, expected: str = "") -> None:
        """A command that only prints something is repeated until it prints what is expected."""
        deadline = time.monotonic() + 60
        while True:
            with tempfile.TemporaryFile("w+") as output:  # an agent would keep a pipe open
                shell = [*self.inside, "bash", "-c", SESSION + command]
                status = subprocess.run(
                    shell, check=False, stdout=output, stderr=output, timeout=60
                ).returncode
                output.seek(0)
                printed = output.read().strip()
            if status == 0 and expected in ["", printed]:
                return
            if not expected or time.monotonic() > deadline:
                raise SystemExit(f"FAILED on {self.name}: {command}\n{printed}")
            time.sleep(0.2)

    def finds_all_instances(self, port: int = 8500) -> None:
        self.run(f"curl -s 'localhost:{port}/v1/health/service/web?passing' | jq length", "3")


def start_with_consul() -> dict[str, Host]:
    call(["ip", "link", "add", "switch", "type", "bridge"])
    call(["ip", "link", "set", "switch", "up"])
    call([TIDINGS, "keygen", "keyring"], stdout=subprocess.DEVNULL)
    hosts = {address: Host(address, name) for address, name in HOSTS.items()}
    for host in hosts.values():
        host.run("systemctl restart consul")
    for host in hosts.values():
        host.finds_all_instances()
    for key, (flags, value) in KEYS.items():
        hosts["10.0.0.2"].run(f"consul kv put -flags={flags} {key} '{value}'")
    return hosts


def follow_guide(hosts: dict[str, Host]) -> None:
    for only, first, second in steps("guides/from-consul"):
        for host in [hosts[only]] if only else hosts.values():
            if first.startswith("/etc/"):
                host.add(first, second)
            else:
                host.run(first, second)
        if first == "systemctl restart tidings":  # systemd returns when the agent is ready
            for host in hosts.values():
                host.run("curl -s -o /dev/null -w '%{http_code}' localhost:8510/readyz", "200")


def lookups(client: Process) -> list[str]:
    return list(client.log.read_text().split("\n")[:-1])


def let_look_up(clients: list[Process]) -> None:
    for client in clients:
        enough = len(lookups(client)) + 60
        wait("a client goes on", lambda client=client, n=enough: len(lookups(client)) >= n)


def check_after_boot(hosts: list[Host]) -> None:
    """A boot ends the redirection, and systemd forgets its variables."""
    for host in hosts:
        host.run("nft flush ruleset && systemctl set-environment && systemctl restart tidings")
        host.finds_all_instances()
        host.run("dig +short @127.0.0.1 -p 8600 web.service.consul | wc -l", "3")
        for key, (flags, value) in KEYS.items():
            host.run(f"consul kv get {key}", value)
            host.run(f"consul kv get -detailed {key} | sed -n 's/^Flags *//p'", str(flags))


def migrate() -> None:
    """Runs in new network, mount and process namespaces, so it leaves nothing behind."""
    hosts = start_with_consul()
    clients = [
        host.start("client", [str(Path(__file__).with_name("lookups.py"))])
        for host in hosts.values()
    ]
    let_look_up(clients)
    follow_guide(hosts)
    let_look_up(clients)
    for client in clients:
        client.stop()
    results = Counter(line for client in clients for line in lookups(client))
    if wrong := {line: times for line, times in results.items() if not line.endswith(" 3")}:
        raise SystemExit(f"FAILED: these lookups did not find three instances: {wrong}")
    check_after_boot(list(hosts.values()))
    print(f"docs/guides/from-consul.md works: all {results.total()} lookups found all instances")


def add_programs(directory: Path) -> None:
    """Makes all programs available by their names."""
    directory.mkdir()
    (directory / "tidings").symlink_to(Path(TIDINGS).resolve())
    (directory / "consul").symlink_to(real_consul.install())
    scripts = {"systemctl": SYSTEMCTL}
    for name, package, path in [("dig", DEBIAN["dig"], "bin"), ("nft", "nftables", "sbin")]:
        once(name, lambda to, package=package: unpack(package, to))
        file, env = program(name, f"usr/{path}/{name}")
        variables = " ".join(f"{key}={value}" for key, value in env.items())
        scripts[name] = f'#!/bin/sh\nexec env {variables} {file} "$@"\n'
    for name, text in scripts.items():
        (directory / name).write_text(text)
        (directory / name).chmod(0o755)


def main() -> None:
    isolate = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    allowed = subprocess.run([*isolate, "true"], check=False, capture_output=True, text=True)
    if allowed.returncode:
        skip(f"the migration needs namespaces of its own: {allowed.stderr.strip()}")
        return
    with tempfile.TemporaryDirectory() as directory:
        add_programs(Path(directory, "bin"))
        path = f"{directory}/bin:{os.environ['PATH']}"
        env = {**os.environ, "PATH": path, "TIDINGS_BIN": f"{directory}/bin/tidings"}
        command = [*isolate, sys.executable, __file__, "--isolated"]
        sys.exit(subprocess.run(command, check=False, cwd=directory, env=env).returncode)


if __name__ == "__main__":
    migrate() if sys.argv[1:] == ["--isolated"] else main()
