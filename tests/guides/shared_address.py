"""Follows docs/guides/shared-address.md with nginx, three agents behind it, and a fourth member."""

import http.client
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from tests.harness import Agent, Host, add_switches, call, peers, require, steps, wait

PINNED, IN_TURN = "10.0.0.9:8500", "10.0.0.9:8501"
SETTINGS = "/etc/tidings/agent.toml"
IDLE_SECONDS = 60 if os.environ.get("SOAK") else 2
SERVICE, NAMES, PREFIX = "health/service/web?passing", "catalog/services?", "kv/config/?recurse"
WATCHED = [SERVICE, NAMES, PREFIX, "health/state/any?", "catalog/nodes?", "kv/missing?"]
BEFORE = """
bind = "{address}:7946"
join = ["10.0.0.1", "10.0.0.2"]
data_dir = "/var/lib/tidings"
profile = "local"
"""
NGINX = """
daemon off; master_process off; pid /run/nginx.pid;
events {}
http { access_log off; include /etc/nginx/conf.d/*.conf; }
"""


class Answer(NamedTuple):
    status: int
    consul_index: str
    text: str


def ask(address: str, path: str, method: str = "GET", body: str | None = None) -> Answer:
    """Like nginx-upsync, this finds the index only under Consul's spelling."""
    connection = http.client.HTTPConnection(address, timeout=30)
    try:
        connection.request(method, f"/v1/{path}", body, {"Host": "consul:8500"})
        response = connection.getresponse()
        index = dict(response.getheaders()).get("X-Consul-Index", "")
        return Answer(response.status, index, response.read().decode())
    finally:
        connection.close()


def put(address: str, path: str, body: str = "") -> str:
    answer = ask(address, path, "PUT", body)
    require(answer.status == 200, f"{path}: {answer}")
    return answer.text


def register(address: str, name: str, port: int) -> None:
    service = {"Name": name, "Port": port, "Check": {"TTL": "1h", "Status": "passing"}}
    put(address, "agent/service/register", json.dumps(service))


def as_in_lua(index: str) -> str:
    return quote(f"{float(index):.14g}")


def follow(part: str, host: Host) -> None:
    found = [step for label, *step in steps("guides/shared-address") if label == part]
    require(found, f"the guide has no steps for {part}")
    for first, second in found:
        if first.startswith("/etc/"):
            host.write(first, second, "a")
        else:
            printed = host.run(first)
            require(not second or printed == second, f"{first}: {printed}")


def start_agent(host: Host) -> Agent:
    host.write(SETTINGS, BEFORE.format(address=host.address))
    refusal = host.attempt("tidings agent --http 0.0.0.0:8500")[1]
    require("docs/guides/shared-address.md" in refusal, refusal)

    follow("agents", host)
    flags = ["--config", SETTINGS, "--plaintext"]
    return Agent(host.name, flags=flags, host=host).launch()


def wait_until_ready(host: Host) -> None:
    wait(f"{host} is ready", lambda: host.ask(host.agent_address, "GET", "/readyz")[0] == 200)


def start_nginx(host: Host) -> None:
    """A second port has the same configuration without the line that pins clients."""
    follow("balancer", host)
    unpinned = host.run("grep -v 'hash ' /etc/nginx/conf.d/tidings.conf")
    in_turn = unpinned.replace("tidings", "in_turn").replace("listen 8500", "listen 8501")
    host.write("/etc/nginx/conf.d/in_turn.conf", in_turn)
    host.write("/etc/nginx/nginx.conf", NGINX)
    host.run("mkdir /var/lib/nginx && echo 10.0.0.9 consul >> /etc/hosts")
    host.start("nginx", [*peers.command("nginx"), "-e", "stderr"])
    wait("nginx answers", lambda: host.ask(IN_TURN, "GET", "/healthz")[0] == 200)


def restart_in_turn(agents: dict[Host, Agent]) -> None:
    for host, agent in agents.items():
        agent.stop()
        agent.launch()
        wait_until_ready(host)


def settle(hosts: list[Host], passing: int) -> None:
    """It looks only at the data, because the indexes are under test."""

    def has_all(host: Host) -> bool:
        instances = host.ask_agent(f"/v1/{SERVICE}") or []
        failed = host.ask_agent("/v1/health/state/critical") or []
        has_keys = bool(host.ask_agent(f"/v1/{PREFIX}"))
        return has_keys and (len(instances), len(failed)) == (passing, 4 - passing)

    wait(f"all see {passing} instances", lambda: all(map(has_all, hosts)), 0.2, 120)


def stays_idle(address: str, when: str) -> None:
    def watch(path: str) -> int:
        index = ask(address, path).consul_index
        require(index, f"{path}: no header is spelled X-Consul-Index")
        rounds = IDLE_SECONDS * 4
        began = time.monotonic()
        for _ in range(rounds):
            answer = ask(address, f"{path}&index={index}&wait=250ms")
            require(answer.consul_index == index, f"{when}: {path}: after {index} came {answer}")
        require(time.monotonic() - began >= IDLE_SECONDS, f"{when}: {path} has not waited")
        return rounds

    # In step with each other, the watchers could each meet the same agent every time.
    for path in WATCHED:
        require(len({ask(address, path).consul_index for _ in range(3)}) == 1, f"{when}: {path}")
    with ThreadPoolExecutor(len(WATCHED)) as pool:
        answers = sum(pool.map(watch, WATCHED))
    print(f"{when}: no new index in {answers} answers and {IDLE_SECONDS} s")


def check_heartbeats() -> None:
    register(PINNED, "beating", 1)
    beat = "agent/check/pass/service:beating"
    for address, path, expected in [
        (PINNED, beat, [200, 200, 200]),
        (IN_TURN, beat, [200, 404, 404]),
        (IN_TURN, "agent/service/deregister/beating", [200, 404, 404]),
    ]:
        statuses = sorted(ask(address, path, "PUT").status for _ in range(3))
        require(statuses == expected, f"{address}: {path}: {statuses}")


def check_hints(logs: list[Path]) -> None:
    def is_logged(words: str) -> bool:
        lines = (line for log in logs for line in log.read_text().splitlines())
        return any(words in line and "hashed_indexes" in line for line in lines)

    require(not is_logged("a watcher"), "the log blames a client that stays at its agent")
    index = ask(IN_TURN, SERVICE).consul_index
    require(ask(IN_TURN, f"{SERVICE}&index={as_in_lua(index)}").status == 400, "a rounded index")
    wait("the log names the rounding", partial(is_logged, "rounds its index"))

    def wanders() -> bool:
        nonlocal index
        index = ask(IN_TURN, f"{SERVICE}&index={index}&wait=100ms").consul_index
        return is_logged("index of another agent")

    wait("the log names the watcher that changes agents", wanders)


def check_lua_client(port: int) -> None:
    """It prints 14 digits, and looks only at answers with a new index."""
    indexes = {path: ask(IN_TURN, path).consul_index for path in [SERVICE, PREFIX]}
    register("10.0.0.1:8500", "web", port)
    put(IN_TURN, f"kv/config/colour?flags={port}")

    def sees_change(path: str) -> bool:
        known = indexes[path]
        answer = ask(IN_TURN, f"{path}&index={as_in_lua(known)}&wait=20s")
        require(answer.status == 200, f"{path}: {answer}")
        indexes[path] = answer.consul_index
        return answer.consul_index != known and f":{port}," in answer.text

    for path in indexes:
        wait(f"a client with 14 digits follows {path}", partial(sees_change, path))


def check_own_writes() -> None:
    def all_serve() -> bool:
        return all(ask(IN_TURN, "kv/state/x").status == 404 for _ in range(3))

    wait("all agents serve strong keys", all_serve)
    for value in map(str, range(10)):
        put(IN_TURN, "kv/state/x", value)
        require(ask(IN_TURN, "kv/state/x?raw").text == value, "a read is old")
        put(IN_TURN, f"kv/state/{value}")
        require(ask(IN_TURN, "kv/state/?recurse", "DELETE").status == 200, "a delete fails")
        require(ask(IN_TURN, "kv/state/?recurse").status == 404, "a key has survived its delete")

    session = json.loads(put(IN_TURN, "session/create", '{"TTL": "60s"}'))["ID"]
    for _ in range(3):
        put(IN_TURN, f"session/renew/{session}")


def main() -> None:
    add_switches()
    call(["ip", "address", "add", "10.0.0.100/24", "dev", "mainland"])
    hosts = [Host(f"a{number}", f"10.0.0.{number}") for number in range(1, 5)]
    agents = {host: start_agent(host) for host in hosts}
    for host in hosts:
        wait_until_ready(host)
        register(f"{host.address}:8500", "web", 80)
        put(f"{host.address}:8500", "agent/check/pass/service:web?note=only-here")
    member = agents.pop(hosts.pop())

    balancer = Host("balancer", "10.0.0.9")
    start_nginx(balancer)
    follow("client", balancer)
    require(ask(PINNED, "acl/bootstrap", "PUT").status == 403, "a stranger can bootstrap")
    settle(hosts, 4)
    stays_idle(PINNED, "at one agent")
    check_heartbeats()
    check_hints([agent.process.log for agent in agents.values()])

    for host in hosts:
        follow("hashed", host)
        follow("strong", host)
    restart_in_turn(agents)
    settle(hosts, 4)
    follow("init", hosts[0])
    check_own_writes()
    stays_idle(IN_TURN, "with hashed indexes")

    before = [ask(IN_TURN, path).consul_index for path in WATCHED]
    restart_in_turn(agents)
    settle(hosts, 4)
    stays_idle(IN_TURN, "after a rolling restart")
    require([ask(IN_TURN, path).consul_index for path in WATCHED] == before, "an index is new")

    member.kill()
    settle(hosts, 3)
    stays_idle(IN_TURN, "after a failure")

    restart_in_turn({hosts[2]: agents[hosts[2]]})
    settle(hosts, 3)
    stays_idle(IN_TURN, "after a failure and a restart")
    for port in range(8001, 8005):
        check_lua_client(port)
    print("docs/guides/shared-address.md works as written")


if __name__ == "__main__":
    main()
