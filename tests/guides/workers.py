"""Runs the two workers of docs/guides/workers.md, exactly as written, while their agents fail."""

import json
import re
import shutil
import sys
import threading
import time
from collections import Counter
from pathlib import Path

from tests.harness import Agent, Host, Process, add_switches, peers, require, steps, wait, wait_long
from tests.harness.support import manual

PAGE = "guides/workers"
ADDRESSES = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3"}
PASSING = "/v1/health/service/worker?passing"
SETTINGS = "/etc/tidings/agent.toml"
TYPES = {
    "bool": ("false", False),
    "integer": ("2", 2),
    "number": ("2", 2.0),
    "text": ("2", "2"),
    "json": ('{"a":[1]}', {"a": [1]}),
}
# Each prints the value, the reason and the error code of one flag of each type.
PROBES = {
    "python": """
import json
from openfeature import api
from openfeature.contrib.provider.ofrep import OFREPProvider
api.set_provider(OFREPProvider("http://127.0.0.1:8500"))
flags = api.get_client()
found = [
    flags.get_boolean_details("t/bool", True), flags.get_integer_details("t/integer", 0),
    flags.get_float_details("t/number", 0.0), flags.get_string_details("t/text", ""),
    flags.get_object_details("t/json", {}),
]
print(json.dumps([[it.value, it.reason, it.error_code] for it in found]))
""",
    "js": """
import { OFREPProvider } from "@openfeature/ofrep-provider";
import { OpenFeature } from "@openfeature/server-sdk";
await OpenFeature.setProviderAndWait(new OFREPProvider({ baseUrl: "http://127.0.0.1:8500" }));
const flags = OpenFeature.getClient();
const found = await Promise.all([
  flags.getBooleanDetails("t/bool", true), flags.getNumberDetails("t/integer", 0),
  flags.getNumberDetails("t/number", 0), flags.getStringDetails("t/text", ""),
  flags.getObjectDetails("t/json", {}),
]);
console.log(JSON.stringify(found.map((it) => [it.value, it.reason, it.errorCode ?? null])));
""",
}


def block(language: str) -> str:
    return str(re.findall(rf"(?ms)^```{language}\n(.*?)^```$", manual(PAGE))[0])


def program(host: Host, language: str, text: str) -> list[str]:
    """Saves a program on the host, and returns the command that runs it."""
    if language == "python":
        host.write("main.py", text)
        return [f"PYTHONPATH={peers.folder('openfeature-py')}", sys.executable, "main.py"]
    host.write("main.mjs", text)
    if not (modules := host.directory / "node_modules").exists():
        modules.symlink_to(peers.folder("openfeature-npm") / "node_modules")
    return [*peers.command("node"), "main.mjs"]


def launch(host: Host) -> Agent:
    return Agent(host.name, flags=["--config", SETTINGS], host=host).launch()


def wait_until_ready(host: Host) -> None:
    def is_ready() -> bool:
        return host.ask(host.agent_address, "GET", "/readyz?connected")[0] == 200

    wait_long(f"{host} is ready", is_ready)


def put(host: Host, path: str, body: object) -> bool:
    return host.ask(host.agent_address, "PUT", f"/v1/{path}", body, host.agent_token)[0] == 200


def start_plain(hosts: list[Host]) -> dict[Host, Agent]:
    for host in hosts:
        seeds = json.dumps(list(ADDRESSES.values()))
        own = f'bind = "{host.address}:7946"\ndata_dir = "/var/lib/tidings"\nplaintext = true\n'
        host.write(SETTINGS, f"{own}join = {seeds}\n")
    agents = {hosts[0]: launch(hosts[0])}
    wait("the agent listens", lambda: hosts[0].ask("127.0.0.1:8500", "GET", "/healthz")[0] == 200)
    for found in evaluate(hosts[0]):
        require(all(reason == "ERROR" and code for _, reason, code in found), f"joining: {found}")
    return agents | {host: launch(host) for host in hosts[1:]}


def start_secure(hosts: list[Host]) -> tuple[dict[Host, Agent], str]:
    """Also returns the token of the guide's policy."""
    first = hosts[0]
    first.run("tidings setup init cluster " + " ".join(map("=".join, ADDRESSES.items())))
    cluster = first.directory / "cluster"
    for host in hosts:
        own = cluster / "hosts" / host.name
        shutil.copytree(own, host.directory / "etc/tidings", dirs_exist_ok=True)
        host.run("mkdir var/log && mount --no-mtab --bind var/log /var/log; mkdir var/log/tidings")
    agents = {host: launch(host) for host in hosts}
    first.run("tidings setup finish cluster")
    for host in hosts:
        host.agent_token = (cluster / "operator.token").read_text().strip()

    require(put(first, "acl/policy", {"Name": "worker", "Rules": block("hcl")}), "the policy")
    asked = {"Policies": [{"Name": "worker"}]}
    _, token = first.ask(first.agent_address, "PUT", "/v1/acl/token", asked, first.agent_token)
    return agents, str(token["SecretID"])


def evaluate(host: Host) -> list[list[list[object]]]:
    commands = [" ".join(program(host, *probe)) for probe in PROBES.items()]
    return [json.loads(host.run(command).splitlines()[-1]) for command in commands]


def check_providers(host: Host) -> None:
    for kind, (text, _) in TYPES.items():
        host.run(f"tidings flag set t/{kind} '{text}' --type {kind}")
    expected = [[value, "STATIC", None] for _, value in TYPES.values()]
    require(evaluate(host) == [expected, expected], f"the types: {evaluate(host)}")

    host.run("tidings flag stage t/integer 3")
    expected[1] = [3, "SPLIT", None]
    require(evaluate(host) == [expected, expected], f"the stage: {evaluate(host)}")


def state_of(worker: Process) -> object:
    states = re.findall(r"(?m)^{.*}$", worker.log.read_text())
    return json.loads(states[-1]) if states else None


def wait_for_state(workers: list[Process], config: dict[str, str], limit: int) -> None:
    expected = {"members": list(ADDRESSES), "config": config, "limit": limit}
    wait_long(
        lambda: f"{expected}: {[it.last_line() for it in workers]}",
        lambda: all(state_of(worker) == expected for worker in workers),
    )


def fire(host: Host, sent: list[str], stopping: threading.Event) -> None:
    """An event that gets no answer may have been sent or not, so it is not among those expected."""
    for number in range(10_000):
        if stopping.wait(0.1):
            return
        if put(host, "event/fire/invalidate", f"item/{number}"):
            sent.append(f"item/{number}")


def disturb(agents: dict[Host, Agent]) -> None:
    """Each change is made while a worker cannot hear of it."""
    a, b, c = agents
    for limit in [1, 2, 3]:
        for host, other in [(a, b), (b, c), (c, a)]:
            agents[host].stop()
            require(put(other, "tidings/flags/checkout%2Flimit", {"value": limit}), "the flag")
            require(put(other, f"kv/config/{host}", str(limit)), "a key")
            agents[host].launch()
            wait_until_ready(host)
            time.sleep(2)

    agents[a].kill()
    c.run(f"TIDINGS_TOKEN={c.agent_token} tidings kv delete config/colour")
    time.sleep(3)
    agents[a].launch()
    wait_until_ready(a)

    b.plug_into("island")
    require(put(c, "kv/config/b", "apart"), "a key")
    wait_long("b has failed", lambda: c.ask_agent("/v1/tidings/members?status=failed"))
    b.plug_into("mainland")
    wait_until_ready(b)


def check_stage(hosts: list[Host], workers: list[Process]) -> None:
    def stops() -> list[object]:
        return [it.ask_agent("/v1/tidings/flags/checkout%2Flimit")["stage"] for it in hosts]

    stage = {"value": 7, "percent": 100, "service": "worker"}
    wait("both workers pass", lambda: len(hosts[2].ask_agent(PASSING)) == 2)
    require(put(hosts[2], "tidings/flags/checkout%2Flimit/stage", stage), "the stage")
    wait("the workers have the staged value", lambda: all("7}" in it.last_line() for it in workers))
    workers[0].stop()
    wait("the stage stops", lambda: all("worker failed on 1 of 2" in str(it) for it in stops()))
    wait("the other worker has the old value", lambda: "3}" in workers[1].last_line())


def run(mode: str) -> None:
    hosts = [Host(name, address) for name, address in ADDRESSES.items()]
    agents, token = start_secure(hosts) if mode == "secure" else (start_plain(hosts), "")
    for host in hosts:
        wait_until_ready(host)
    if mode == "plain":
        check_providers(hosts[0])

    workers = []
    for host, language in zip(hosts, ["python", "js"], strict=False):
        ca = hosts[0].directory / "cluster/tls-ca.pem"
        secure = [f"AGENT_URL=https://{host.address}:8501", f"AGENT_TOKEN={token}"]
        secure += [f"REQUESTS_CA_BUNDLE={ca}", f"NODE_EXTRA_CA_CERTS={ca}"]
        command = program(host, language, block(language))
        workers.append(host.start("worker", ["env", *(secure if token else []), *command]))
    wait_for_state(workers, {}, 0)
    for _, command, _ in list(steps(PAGE))[:3]:
        hosts[2].run(f"TIDINGS_TOKEN={hosts[2].agent_token} {command}")
    wait_for_state(workers, {"config/colour": "blue"}, 5)

    sent: list[str] = []
    stopping = threading.Event()
    firing = threading.Thread(target=fire, args=(hosts[2], sent, stopping), daemon=True)
    firing.start()
    disturb(agents)
    stopping.set()
    firing.join()

    wait_for_state(workers, {"config/a": "3", "config/b": "apart", "config/c": "3"}, 3)
    for worker in workers:
        check_events(worker.log, ["user/7", *sent])
    check_stage(hosts, workers)
    print(f"{mode}: both workers have handled each of {len(sent)} events once")


def check_events(log: Path, sent: list[str]) -> None:
    def handled() -> Counter[str]:
        return Counter(re.findall(r"(?m)^invalidated (.*)$", log.read_text()))

    wait(lambda: f"{log}: {set(sent) - set(handled())}", lambda: set(sent) <= set(handled()))
    require(set(handled().values()) == {1}, f"{log}: {handled().most_common(3)}")


if __name__ == "__main__":
    add_switches()
    run(sys.argv[1])
