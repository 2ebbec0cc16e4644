"""What the manifests and the reporter must do."""

import json
import shutil
import signal
import time
from pathlib import Path

from tests.harness import CHECKOUT, require, wait_long

from .apiserver import ApiServer, Object
from .cluster import READY, TYPE, VOTERS, Cluster


def play() -> None:
    api = ApiServer()
    api.apply(CHECKOUT / "packaging/kubernetes/base")
    cluster = Cluster(api, 5)
    for step in [
        the_pods_are_restricted_and_only_the_sidecars_get_a_token,
        the_account_can_change_only_its_condition,
        a_kill_sets_the_condition_and_a_return_clears_it,
        a_graceful_leave_is_no_failure,
        the_minority_side_is_silent,
        restarted_reporters_clear_a_stale_condition_and_then_rest,
        an_installation_accepts_the_store_and_the_backup,
    ]:
        began = time.monotonic()
        step(cluster)
        seconds = time.monotonic() - began
        print(f"ok  {step.__name__.replace('_', ' ')} ({seconds:.0f} s)", flush=True)


def the_pods_are_restricted_and_only_the_sidecars_get_a_token(cluster: Cluster) -> None:
    api, namespace = cluster.api, "/api/v1/namespaces/tidings"
    api.call("POST", f"{namespace}/serviceaccounts", {"metadata": {"name": "default"}})

    def admit(spec: Object) -> tuple[int, str]:
        pod = {"metadata": {"name": "pod"}, "spec": spec}
        return api.request("POST", f"{namespace}/pods?dryRun=All", pod)

    claim = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
    voter = {**cluster.voter, "volumes": [*cluster.voter["volumes"], claim]}
    for spec, expected in [(cluster.daemon, []), (voter, ["reporter"])]:
        status, text = admit(spec)
        require(status == 201, f"the pod is admitted: {text}")
        containers = json.loads(text)["spec"]["containers"]
        holders = [it["name"] for it in containers if "serviceaccount" in str(it["volumeMounts"])]
        require(holders == expected, f"{expected} get the token, not {holders}")
        status, text = admit({**spec, "securityContext": {}})
        require(status == 403 and "restricted" in text, f"a pod with root is refused: {text}")
        selector = selector_of(spec)
        require(f"--selector={selector}" in cluster.sidecar["args"], f"the reporter has {selector}")
    for at in range(6):  # they have no agents, and must not count against the majority
        for system, processor in [("windows", "amd64"), ("linux", "s390x")]:
            labels = {"kubernetes.io/os": system, "kubernetes.io/arch": processor}
            cluster.add_node(f"{system}-{processor}-{at}", labels)


def an_installation_accepts_the_store_and_the_backup(cluster: Cluster) -> None:
    """The API server would refuse a changed selector or claim, and a Job that is not restricted."""
    folder = Path("installation")
    shutil.copytree(CHECKOUT / "packaging/kubernetes", folder / "kubernetes")

    # The secure components include the plain ones.
    components = ["kubernetes/secure/store", "kubernetes/secure/backup"]
    wanted = {"namespace": "tidings", "resources": ["kubernetes/secure"], "components": components}
    (folder / "kustomization.yaml").write_text(json.dumps(wanted))
    cluster.api.apply(folder)


def selector_of(pod: Object) -> str:
    """The Nodes on which a pod may run."""
    required = pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    (term,) = required["nodeSelectorTerms"]
    rules = [
        f"{rule['key']} {rule['operator'].lower()} ({','.join(rule['values'])})"
        for rule in term["matchExpressions"]
    ]
    return ",".join([*rules, *map("=".join, pod["nodeSelector"].items())])


def the_account_can_change_only_its_condition(cluster: Cluster) -> None:
    node, pods = "/api/v1/nodes/node-0", "/api/v1/namespaces/tidings/pods"
    taint = {"spec": {"taints": [{"key": "test", "effect": "NoExecute"}]}}
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "pod"}}
    owner = {"apiVersion": "v1", "kind": "Node", "name": "gone", "uid": "1"}
    status = f"{node}/status?dryRun=All"

    def send(method: str, path: str, body: Object | None) -> int:
        return cluster.api.request(method, path, body, cluster.token)[0]

    label = {"metadata": {"labels": {"test": "1"}}}
    wait_long("the policy is loaded", lambda: send("PATCH", status, label) == 403)
    refused: list[tuple[str, str, Object | None]] = [
        ("PATCH", node, taint),
        ("PATCH", node, {"spec": {"unschedulable": True}}),
        ("DELETE", node, None),
        ("POST", f"{pods}/pod/eviction", eviction),
        ("DELETE", f"{pods}/pod", None),
        ("GET", "/api/v1/secrets", None),
        ("GET", "/api/v1/namespaces/tidings/secrets/tidings", None),
        ("PATCH", status, {"status": {"conditions": [{"type": "Ready", "status": "False"}]}}),
        ("PATCH", status, {"status": {"conditions": None}}),
        ("PATCH", status, {"status": {"capacity": {"pods": "0"}}}),
        ("PATCH", status, {"metadata": {"labels": None}}),
        ("PATCH", status, {"metadata": {"ownerReferences": [owner]}}),
    ]
    for request in refused:
        require((code := send(*request)) == 403, f"{request} gets 403, not {code}")
    spec = cluster.api.call("GET", node)["spec"]
    send("PATCH", f"{node}/status", taint)
    require(cluster.api.call("GET", node)["spec"] == spec, "the status takes no taint")


def a_kill_sets_the_condition_and_a_return_clears_it(cluster: Cluster) -> None:
    ready = cluster.conditions("node-4")["Ready"]
    cluster.kill("node-4")
    failed = cluster.expect("node-4", "True")
    require(failed["reason"] == "AgentFailed" and failed["lastTransitionTime"], str(failed))
    time.sleep(1)  # the times have whole seconds
    cluster.start("node-4")
    alive = cluster.expect("node-4", "False")
    require(alive["reason"] == "AgentAlive", str(alive))
    require(alive["lastTransitionTime"] > failed["lastTransitionTime"], f"{failed}, then {alive}")
    require(cluster.conditions("node-4")["Ready"] == ready, "other conditions are untouched")
    require(READY.items() <= ready.items(), str(ready))


def a_graceful_leave_is_no_failure(cluster: Cluster) -> None:
    cluster.agents["node-3"].stop(signal.SIGTERM)
    wait_long(
        "node-3 has left", lambda: all("node-3" in cluster.listed(it, "left") for it in VOTERS)
    )
    time.sleep(1)
    cluster.start("node-3")
    wait_long("node-3 is back", lambda: all(map(cluster.sees_all, cluster.agents)))
    require(TYPE not in cluster.conditions("node-3"), "node-3 has no condition")


def the_minority_side_is_silent(cluster: Cluster) -> None:
    """With two of the three reporters. Refused connections bring the verdicts sooner than silence
    does, one after the other, while most of the other side is still listed as alive."""
    lost, others = ["node-0", "node-1"], {"node-2", "node-3", "node-4"}
    untouched = {node: cluster.conditions(node) for node in others}
    for refusing in [True, False]:
        for voter in VOTERS[1:]:  # for logs without the earlier writes
            cluster.reporters[voter].stop()
            cluster.start_reporter(voter)
            cluster.wait_for_line(voter, "listed the Nodes")
        cluster.cut(VOTERS[1:] + lost, refusing)
        for node in lost:
            cluster.expect(node, "True")
        wait_long(
            "the minority has its verdicts", lambda: others <= cluster.listed(VOTERS[1], "failed")
        )
        for voter in VOTERS[1:]:
            cluster.wait_for_line(voter, "reports nothing: the agents of at most half")
            require(f"set {TYPE}" not in cluster.log(voter), f"{voter} has written nothing")
        if not refusing:
            restart_alone(cluster, VOTERS[2])
        cluster.heal()
        if not refusing:
            cluster.kill(VOTERS[2])
            cluster.start(VOTERS[2], moved=False)
        wait_long("the partition has ended", lambda: all(map(cluster.sees_all, cluster.agents)))
        for node in lost:
            cluster.expect(node, "False")
        now = {node: cluster.conditions(node) for node in others}
        require(now == untouched, f"the Nodes of the majority are untouched: {now}")


def restart_alone(cluster: Cluster, voter: str) -> None:
    """This agent is ready and knows of no failure, so its reporter finds conditions to clear."""
    cluster.kill(voter)
    cluster.reporters[voter].stop()
    cluster.start(voter, seeds=[])
    cluster.start_reporter(voter)
    cluster.wait_for_line(voter, "at most half of the Nodes are alive")
    require(f"set {TYPE}" not in cluster.log(voter), "a reporter that is alone writes nothing")


def restarted_reporters_clear_a_stale_condition_and_then_rest(cluster: Cluster) -> None:
    for reporter in cluster.reporters.values():
        reporter.stop()
        require(reporter.process.returncode == 0, "a reporter exits with 0 on SIGTERM")
    stale = {"status": {"conditions": [{"type": TYPE, "status": "True"}]}}
    cluster.api.call("PATCH", "/api/v1/nodes/node-2/status", stale)
    for voter in VOTERS:
        cluster.start_reporter(voter)
    cluster.expect("node-2", "False")

    def rests() -> bool:
        before = [verb for verb in cluster.api.verbs() if verb != "watch"]
        time.sleep(3)
        return [verb for verb in cluster.api.verbs() if verb != "watch"] == before

    wait_long("the reporters only watch", rests)
    writes = sum(cluster.log(voter).count(f"set {TYPE}") for voter in VOTERS)
    require(writes == 1, f"three reporters made one write, not {writes}")
    removal = {"status": {"conditions": [{"type": TYPE, "$patch": "delete"}]}}  # as in the manifest
    cluster.api.call("PATCH", "/api/v1/nodes/node-2/status", removal)
    require(list(cluster.conditions("node-2")) == ["Ready"], "the condition can be removed")


if __name__ == "__main__":
    play()
