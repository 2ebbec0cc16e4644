"""Tests the files in monitoring/ with a real Prometheus that scrapes two clusters of real agents.

The clusters are healthy at first, then restarted, then broken in several ways. Each time, exactly
the expected alerts must fire. The minutes of the rules are seconds here. At the end, every panel
must have shown data, and every series that a rule or its unit test names must have existed.
"""

import json
import math
import os
import re
import shutil
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.harness import (
    CHECKOUT,
    PATIENCE,
    TIDINGS,
    Agent,
    Cluster,
    call,
    free_port,
    request,
    require,
    steps,
    toml,
    wait,
)
from tests.monitoring.real_prometheus import Prometheus, promtool, shortened

FILES = CHECKOUT / "monitoring"
RULES = (FILES / "alerts.yml").read_text()
RULE_TESTS = (FILES / "alerts.test.yml").read_text()
DASHBOARD = json.loads((FILES / "grafana.json").read_text())
PANELS = [panel for panel in DASHBOARD["panels"] if panel["type"] != "row"]
TOKEN = "only-for-this-test"
MAIN, PLAIN = "tidings", "tidings-plain"
STORE_IS_DOWN = ["StoreNoQuorum", "StoreCopiesMissing"]
WEST_IS_DOWN = ["SiteUnreachable", "KeptPrefixBehind"]
# Alarms that no rule selects by name: other rules cover their causes, they need no action, or only
# programs that use the library raise them.
ALARMS_WITHOUT_RULE = {
    *["no_seed", "too_few_seeds", "alone", "started_alone", "disk_failed", "store_full"],
    *["consensus_no_quorum", "consensus_voter_silent", "certificate_expires"],
    *["disk_recovered", "streams_restored", "bit_rot_mended", "identity_taken", "paused"],
    *["store_no_quorum", "store_copies_missing", "redis_refused", "merge_hook"],
    *["join_command_failed", "watch_failed", "pubsub_lost", "pubsub_slow_subscriber"],
    *["events_missed", "diverged", "large_sorted_set", "sorted_set_full"],
}


def main() -> None:
    scene = Scene()
    check_files()  # Prometheus needs five seconds to begin with its targets
    scene.healthy()
    scene.rolling_restart()
    scene.faults_of_services_and_hosts()
    scene.crashes()
    check_rules(scene.prometheus)
    check_series(scene.prometheus)
    check_panels(scene.prometheus, scene.started)
    print("the alert rules and the dashboard work")


class Scene:
    """The cluster MAIN has certificates, three voters, and an agent that needs a token. PLAIN has
    two agents. The agent b of MAIN is a gateway to the site west, which nobody scrapes."""

    def __init__(self) -> None:
        self.started, tokens = time.time(), Path("tokens")
        tokens.touch(0o600)
        tokens.write_text(f"read {TOKEN}\n")
        own = signing_flags("abcd")
        strong, signed, plain = ["--strong", "locks/"], Cluster(), Cluster()
        seed, reading = f"127.0.0.1:{free_port()}", os.environ | {"TIDINGS_WAN_ACCESS": "read"}
        self.west = Agent("w", options={"env": reading}, datacenter="west", wan=seed).start()
        wan = {"wan": f"127.0.0.1:{free_port()}", "wan_join": [seed], "wan_keep": ["west:config/"]}
        Path("gateway.toml").write_text(toml(wan))
        own["b"] += ["--config", "gateway.toml"]
        self.redis_port = free_port()
        own["a"] += ["--redis", f"127.0.0.1:{self.redis_port}"]
        self.a = signed.add("a", "--voter", *strong, *own["a"])
        self.b = signed.add("b", "--voter", *strong, *own["b"])
        self.c = signed.add("c", "--voter", "--store", *strong, *own["c"])
        self.d = signed.add("d", "--http-tokens", str(tokens), *strong, *own["d"])
        self.e = plain.add("e", "--audit-log", "audit.log")
        self.f = plain.add("f")
        wait("all have joined", lambda: 'members{status="alive"} 4' in self.a.get("/metrics")[1])
        self.a.run("consensus init a b c")
        commit = "ring commit --copies 1"
        wait("c holds the store", lambda: self.a.attempt(commit).returncode == 0, 0.5)
        for agent, service in [(self.a, "web"), (self.b, "web"), (self.a, "db")]:
            check = {"TTL": "1h", "Status": "passing"}
            agent.put("/v1/agent/service/register", {"Name": service, "Check": check})
        require(self.d.get("/metrics")[0] == 403, "d refuses a scrape without the token")
        main = job(MAIN, self.a, self.b, self.c, self.d) | {"authorization": {"credentials": TOKEN}}
        # As in real use, TidingsProblem waits for longer than a single alarm stays open.
        rules = shortened(RULES).replace("offset 3s", "offset 1m")
        self.prometheus = Prometheus([main, job(PLAIN, self.e, self.f)], rules)

    def healthy(self) -> None:
        self.prometheus.wait_until_ready()

        def writes_are_seen() -> bool:
            self.a.put("/v1/kv/greeting", "hello")
            is_stored = request(self.b.http, "PUT", "/v1/kv/locks/owner", "b")[0] == 200
            time.sleep(0.2)
            arrivals = 'tidings_convergence_seconds_count{topic="kv/kv", path="gossip"}'
            return is_stored and bool(self.prometheus.query(f"rate({arrivals}[5s]) > 0"))

        wait("Prometheus sees writes arrive", writes_are_seen)
        wait("Prometheus sees requests at all ports", self.requests_are_seen, pause=0.2)
        self.expect_silence("healthy")

    def requests_are_seen(self) -> bool:
        """Sends each port a request that fails, and so shows in all of its metrics."""
        self.a.get("/v1/kv/missing")
        with socket.create_connection(("127.0.0.1", self.redis_port), PATIENCE) as redis:
            redis.sendall(b"GET\r\n")
            redis.recv(512)
        with socket.socket(type=socket.SOCK_DGRAM) as dns:
            query = b"\0\1\0\0\0\1\0\0\0\0\0\0\7missing\4node\6consul\0\0\1\0\1"
            dns.sendto(query, ("127.0.0.1", int(self.a.dns.split(":")[1])))

        # Three scrapes, so that a step of the panels' queries falls among them.
        rises = "changes(tidings_{}_errors_total[5s]) > 1"
        return all(self.prometheus.query(rises.format(port)) for port in ["http", "dns", "redis"])

    def rolling_restart(self) -> None:
        for agent in [self.d, self.c, self.b, self.a, self.f, self.e]:
            agent.stop()
            agent.start()
        self.expect_silence("after a rolling restart")
        # On a busy machine, a restart or an election outlasts the shortened waits of other rules.
        names = "Tidings(MembersFailed|Alarm|DiskFailed|ServiceUnavailable|ChecksFailing)"
        alerts = f'ALERTS{{alertstate="firing", alertname=~"{names}"}}'
        fired = self.prometheus.query(f"last_over_time({alerts}[1h])")
        require(not fired, f"a rolling restart fires nothing: {fired}")

    def faults_of_services_and_hosts(self) -> None:
        self.a.put("/v1/agent/check/fail/service:web")
        self.a.put("/v1/agent/check/fail/service:db")
        self.f.stop()
        shutil.rmtree(self.f.data)
        self.f.join, self.f.flags = None, ["--cluster", "other"]
        self.f.start()
        self.expect(
            "checks fail, and an agent forms its own cluster",
            {MAIN: ["ChecksFailing", "ServiceUnavailable"], PLAIN: ["ClusterSplit"]},
            "service_unavailable",
        )
        promtool("check", "metrics", text=self.a.get("/metrics")[1])
        self.a.put("/v1/agent/check/pass/service:web")
        self.a.put("/v1/agent/check/pass/service:db")
        self.intruder("x", "--cluster", "other", alarm="foreign_cluster")
        self.intruder("e", alarm="name_conflict")
        shutil.rmtree(self.e.data)
        self.f.stop()
        self.c.kill()
        self.west.kill()
        self.expect(
            "a voter and a site are killed; a name conflict, a lost disk and a stopped agent",
            {
                MAIN: ["MembersFailed", "VoterSilent", *STORE_IS_DOWN, *WEST_IS_DOWN],
                PLAIN: ["Alarm", "DiskFailed", "AgentsUnreachable"],
            },
            "store_no_quorum",
        )

    def intruder(self, name: str, *flags: str, alarm: str) -> None:
        """Lets a wrongly configured agent try to join PLAIN, until that has raised the alarm."""
        intruder = Agent(name, self.e, flags, data_dir=None).launch()
        wait(f"e raises {alarm}", lambda: f'alarm="{alarm}"' in self.e.get("/metrics")[1])
        intruder.kill()

    def crashes(self) -> None:
        self.b.kill()
        self.e.kill()
        self.expect(
            "the gateway, a second voter, is killed, and the last agent of the other cluster",
            {
                MAIN: ["MembersFailed", "NoQuorum", "NoGateway", *STORE_IS_DOWN],
                PLAIN: ["ClusterDown"],
            },
            "consensus_no_quorum",
        )
        require(self.verdict(PLAIN) == "No agent reports", "a dead cluster has no verdict")

    def expect_silence(self, what: str) -> None:
        """No alert is even pending for three seconds, in which all agents answered."""
        silent = "count(min_over_time(up[3s]) == 1) == 6 unless on () count_over_time(ALERTS[3s])"
        self.until(what, lambda: bool(self.prometheus.query(silent)), True)
        for cluster in [MAIN, PLAIN]:
            self.until(None, lambda it=cluster: self.verdict(it), "OK")

    def expect(self, what: str, alerts: dict[str, list[str]], problem: str) -> None:
        expected = sorted((job, f"Tidings{name}") for job in alerts for name in alerts[job])
        self.until(what, lambda: (self.firing(), self.verdict(MAIN)), (expected, "Critical"))
        shown = self.prometheus.query(filled(PANELS[1]["targets"][0]["expr"], MAIN))
        require(problem in [it["metric"]["name"] for it in shown], f"{problem} is among {shown}")

    def until(self, what: str | None, look: Callable[..., object], expected: object) -> None:
        def describe() -> str:
            return f"{what}: {look()} instead of {expected}\n{self.prometheus.get('alerts')}"

        wait(describe, lambda: look() == expected, pause=0.2, seconds=2 * PATIENCE)
        if what:
            print(f"{time.time() - self.started:5.1f} s  {what}", flush=True)

    def firing(self) -> list[tuple[str, str]]:
        alerts = [it for it in self.prometheus.get("alerts")["alerts"] if it["state"] == "firing"]
        for alert in alerts:
            summary = alert["annotations"]["summary"]
            require(alert["labels"]["job"] in summary, f"the summary names the job: {summary}")
        return sorted((it["labels"]["job"], it["labels"]["alertname"]) for it in alerts)

    def verdict(self, cluster: str) -> str:
        [sample] = self.prometheus.query(filled(PANELS[0]["targets"][0]["expr"], cluster))
        texts = PANELS[0]["fieldConfig"]["defaults"]["mappings"][0]["options"]
        return str(texts[sample["value"][1]]["text"])


def signing_flags(names: str) -> dict[str, list[str]]:
    """Issues a certificate for each of these letters, and returns the flags of its agent."""
    folder = Path("certificates").resolve()
    folder.mkdir()
    roles = ["--role", "voter", "--role", "store"]
    issues = [["authority", "issue", it, *roles, "--service", "*"] for it in names]
    for command in [["keyring", "add", "keyring"], ["authority", "init"], *issues]:
        call([TIDINGS, *command], cwd=folder, stdout=subprocess.DEVNULL)
    flags = ["--signatures", "warn", "--keyring", f"{folder}/keyring"]
    flags += ["--authorities", f"{folder}/authorities.txt"]
    return {it: [*flags, "--certificate", f"{folder}/{it}.cert"] for it in names}


def check_files() -> None:
    """What can be checked without agents."""
    promtool("check", "rules", FILES / "alerts.yml")
    promtool("test", "rules", FILES / "alerts.test.yml")
    [(_, _, example)] = steps("operating/monitoring")
    Path("example.yml").write_text(example)
    promtool("check", "config", "--syntax-only", "example.yml")
    alerts = set(re.findall(r"- alert: (\w+)", RULES))
    tested = set(re.findall(r"labels: '\{alertname=\"(\w+)\"", RULE_TESTS))
    require(alerts == tested, f"each rule has a test in which it fires: {alerts ^ tested}")
    listed = first_column("operating/monitoring")
    require(alerts == listed, f"the manual lists each rule: {alerts ^ listed}")
    selected = "|".join(re.findall(r'alarm=~"(.*?)"', RULES))
    alarms = alarm_names("## Alarms")
    others = {it for it in alarms if not re.fullmatch(selected, it)}
    require(others == ALARMS_WITHOUT_RULE, f"alarms and rules: {others ^ ALARMS_WITHOUT_RULE}")
    named = re.findall(r'\b(?:problem: |name[!=~]+")([\w|]+)', RULES + RULE_TESTS)
    unknown = set("|".join(named).split("|")) - alarm_names()
    require(not unknown, f"the manual lists each problem: {unknown}")
    for command in set(re.findall(r"`tidings ([a-z -]*[a-z])", RULES + json.dumps(DASHBOARD))):
        call([TIDINGS, *command.split(), "--help"], stdout=subprocess.DEVNULL)
    ids = [panel["id"] for panel in DASHBOARD["panels"]]
    require(len(ids) == len(set(ids)), "the ids of the panels differ")
    for panel in PANELS:
        has_all = panel["description"] and panel["fieldConfig"]["defaults"]["unit"]
        require(has_all and panel["datasource"]["uid"] == "${datasource}", panel["title"])


def check_rules(prometheus: Prometheus) -> None:
    for rule in prometheus.rules():
        require(rule["health"] == "ok", f"Prometheus evaluates {rule}")
        severities = ["warning", "critical", "{{ $labels.level }}"]
        require(rule["labels"]["severity"] in severities, f"severity of {rule}")
        require("`tidings " in rule["annotations"]["action"], f"a command in {rule}")
    require("rule manager" not in warnings(prometheus), f"no rule failed: {warnings(prometheus)}")


def warnings(prometheus: Prometheus) -> str:
    return "\n".join(re.findall(r".*level=(?:warn|error).*", prometheus.process.log.read_text()))


def check_series(prometheus: Prometheus) -> None:
    """A misspelt name selects nothing, so it would silence a rule or a verdict without an error."""
    texts = [rule["query"] for rule in prometheus.rules()]
    texts += re.findall(r"series: '(.*?)'", RULE_TESTS)
    texts += [target["expr"] for panel in PANELS for target in panel["targets"]]
    found = re.findall(r"\b((?:tidings|process)_\w+|up|ALERTS)\b(?:\{(.*?)\})?", "\n".join(texts))
    selectors = set()
    alarms = {f'alarm="{it}"' for it in alarm_names()}
    for name, labels in found:
        # check_files compares the patterns for alarms with the list of all alarms.
        kept = [it for it in re.split(r", ?", labels) if not re.match("job|instance|alarm=~", it)]
        # The tests of the rules also name alarms that no agent raises here.
        kept = [it for it in kept if it not in alarms]
        if name == "tidings_problem":  # check_files looks up their names
            kept = [it for it in kept if not it.startswith("name")]
        selectors.add(f"{name}{{{','.join(kept)}}}")
    for selector in sorted(selectors):
        require(prometheus.query(f"last_over_time({selector}[1h])"), f"agents have {selector}")
    print(f"agents have all {len(selectors)} series that the files name")


def check_panels(prometheus: Prometheus, started: float) -> None:
    queries = 0
    for panel in PANELS:
        for target in panel["targets"]:
            span = {"start": started, "end": time.time(), "step": 1}
            results = [
                prometheus.get("query_range", query=filled(target["expr"], it), **span)["result"]
                for it in [MAIN, PLAIN]
            ]
            # Only PLAIN is sure to have raised an alarm.
            lines = results["alarm_age" in target["expr"]]
            what = f"panel {panel['title']!r}, query {target['refId']}"
            numbers = [float(value) for line in lines for _, value in line["values"]]
            require(any(map(math.isfinite, numbers)), f"{what} has data")
            for label in re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", "")):
                require(all(label in line["metric"] for line in lines), f"{what} has {label}")
            queries += 1
    variables = {it["name"]: it["query"] for it in DASHBOARD["templating"]["list"]}
    for name, count in [("job", 2), ("instance", 4)]:
        [(selector, label)] = re.findall(r"label_values\((.*), (\w+)\)", variables[name])
        values = prometheus.get(f"label/{label}/values", **{"match[]": filled(selector, MAIN)})
        require(len(values) == count, f"the variable {name} has {count} values: {values}")
    print(f"all {queries} queries of {len(PANELS)} panels have data")


def job(name: str, *agents: Agent) -> dict[str, Any]:
    return {"job_name": name, "static_configs": [{"targets": [agent.http for agent in agents]}]}


def filled(expression: str, cluster: str) -> str:
    """Replaces the variables, as Grafana does."""
    values = {"job": cluster, "instance": ".*", "__rate_interval": "5s", "__range": "1h"}
    return re.sub(r"\$(\w+)", lambda variable: values[variable[1]], expression)


def alarm_names(heading: str = "## Problems") -> set[str]:
    """The names of the problems and alarms in the reference, from this heading on."""
    text = (CHECKOUT / "docs/reference/alarms.md").read_text().split(heading, 1)[1]
    return set(re.findall(r"^### `(\w+)`$", text, re.MULTILINE))


def first_column(page: str, heading: str = "#") -> set[str]:
    """The names in the first column of the tables of a page, from this heading on."""
    text = (CHECKOUT / "docs" / f"{page}.md").read_text().split(heading, 1)[1]
    cells = re.findall(r"^\| (`.*?) \|", text, re.MULTILINE)
    return set(re.findall(r"`(\w+)`", " ".join(cells)))


main()
