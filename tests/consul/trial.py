"""Follows docs/guides/beside-consul.md, with Traefik and a real Consul that has ACLs.

While the server is down, a Consul agent also restarts, and Tidings must remove no instance.
"""

import json
import subprocess
import time

from tests.consul.migration import HOSTS, SESSION, SYSTEMCTL, Machine, follow_guide
from tests.harness import TIDINGS, add_switches, call, peers, require, steps, wait, wait_long

PROXY, BACKEND, SERVER = HOSTS
TOKEN = "5e1f0c3a-0000-4000-8000-000000000001"
ACLS = f"""
primary_datacenter = "dc1"
acl {{
  enabled = true
  default_policy = "deny"
  tokens {{ master = "{TOKEN}" agent = "{TOKEN}" }}
}}
"""
# The file that the guide writes comes after this.
TRAEFIK = "global:\n  checkNewVersion: false\n"


def start_with_consul() -> dict[str, Machine]:
    add_switches()
    call([TIDINGS, "keyring", "add", "keyring"], stdout=subprocess.DEVNULL)
    hosts = {address: Machine(name, address) for address, name in HOSTS.items()}
    hosts[PROXY].write("/etc/traefik/traefik.yml", TRAEFIK)

    for host in hosts.values():
        host.write("/etc/consul.d/consul.hcl", ACLS, "a")
        host.type(f"sed -i 's/^  port = 8080/&\\n  token = \"{TOKEN}\"/' /etc/consul.d/web.hcl")
        host.type(f"groupadd --force tidings; export CONSUL_HTTP_TOKEN={TOKEN}")
        host.type("systemctl restart consul")

    for host in hosts.values():
        ask = f"curl -s -H 'X-Consul-Token: {TOKEN}' 'localhost:8500/v1/health/service/web?passing'"
        host.type(f"{ask} | jq length", "3")
    return hosts


def follow(hosts: dict[str, Machine], section: str) -> None:
    follow_guide(hosts, list(steps(f"guides/beside-consul#{section}")))


def notice_missing_token(host: Machine) -> None:
    """Without a token, the mirror copies nothing. The status and the comparison must show that."""
    host.type("tidings status | grep -c 'the mirror has no token'", "1")

    comparing = steps("guides/beside-consul#compare-the-catalogs")
    *functions, comparison = (step[1] for step in comparing)
    for function in functions:
        host.type(function)

    for token, words in [("", "8500 has failed"), ("unknown", "403"), (TOKEN, "8510 has failed")]:
        # A reader's shell lacks the option that the harness sets.
        command = f"(set +o pipefail; CONSUL_HTTP_TOKEN={token}; {comparison})"
        succeeded, printed = host.attempt(SESSION + command)
        require(not succeeded and words in printed, f"with the token {token!r}: {printed}")


def demos(host: Machine) -> dict[str, bool]:
    """Whether each instance of the guide's service is healthy."""
    _, found = host.ask("127.0.0.1:8510", "GET", "/v1/health/service/demo")
    return {
        entry["Service"]["ID"]: all(check["Status"] == "passing" for check in entry["Checks"])
        for entry in found
    }


def restart_during_outage(hosts: dict[str, Machine]) -> None:
    proxy, backend = hosts[PROXY], hosts[BACKEND]
    before = demos(proxy)
    require(before == {"demo-old": False, "demo-new": True}, f"Tidings has {before}")

    began = time.monotonic()
    backend.type("kill -KILL $(cat consul.pid); systemctl restart consul")
    backend.type(f"curl -s -H 'X-Consul-Token: {TOKEN}' localhost:8500/v1/agent/services", "{}")

    def is_critical() -> bool:
        found = demos(proxy)
        require(found.keys() == before.keys(), f"after the restart, Tidings has {found}")
        return not found["demo-new"]

    wait_long("the hidden instance is critical", is_critical)
    # The last answer before the restart can be some seconds old.
    require(time.monotonic() - began > 20, "the hidden instance was critical too soon")

    def problems() -> str:
        return json.dumps(backend.ask("127.0.0.1:8510", "GET", "/v1/tidings/verdict")[1])

    wait(problems, lambda: "Consul agent hides the mirrored service" in problems(), 0.5)

    hosts[SERVER].type("systemctl start consul")
    wait_long("the instance is healthy again", lambda: demos(proxy) == before)
    wait_long(problems, lambda: "mirror_failing" not in problems())


def main() -> None:
    peers.offer("consul", "traefik")
    peers.add_script("systemctl", SYSTEMCTL)
    hosts = start_with_consul()

    follow(hosts, "mirror-the-services")
    notice_missing_token(hosts[PROXY])
    follow(hosts, "if-consul-has-acls-or-tls")
    follow(hosts, "compare-the-catalogs")
    hosts[PROXY].finds_all_instances(8510)
    follow(hosts, "point-one-proxy-at-tidings")
    follow(hosts, "stop-consuls-servers-and-watch")
    restart_during_outage(hosts)

    # The server runs already.
    follow_guide(hosts, list(steps("guides/beside-consul#undo-the-trial"))[1:])
    hosts[PROXY].type("consul catalog services | xargs", "consul web")
    print("the trial of docs/guides/beside-consul.md works, and no instance was removed")


if __name__ == "__main__":
    main()
