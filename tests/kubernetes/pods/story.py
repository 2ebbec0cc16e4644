"""What happens to the cluster, and what must hold after each event."""

import base64
import signal
import time

from tests.harness import eventually, require

from . import backups
from .cluster import NODES, Cluster
from .guide import Guide
from .network import LAG
from .store import Store
from .workload import Workload

VOTERS = [f"tidings-voter-{at}" for at in range(3)]
EVERYONE = VOTERS + NODES


class Story:
    def __init__(self, name: str, cluster: Cluster, guide: Guide) -> None:
        self.name, self.cluster, self.guide = name, cluster, guide
        self.began = time.monotonic()
        self.store: Store | None = None

    def play(self, events: list[str]) -> None:
        self.guide.follow("Install", 0)
        self.guide.follow("Install", 1)
        if "add_the_store" in events:
            self.guide.run("sed -i /^components:/d kustomization.yaml", {})
            self.install()
        else:
            self.install()
            self.create_the_store()
        for event in events:
            # Through a voter, because only its disk outlasts the pod.
            eventually(lambda: self.workload.write(self.http(VOTERS[0]), "gossip"))
            getattr(self, event)()
            self.check(event.replace("_", " "))
        self.workload.pass_lock_on()
        self.report(f"refused the held lock {self.workload.refusals} times, then passed it on")

    def recover(self) -> None:
        self.guide.follow("Install", 0)
        self.guide.follow("Install", 1)
        self.install()
        self.create_the_store()
        eventually(lambda: require(self.workload.refusals, "a rival has written and tried"))
        self.workload.pass_lock_on()
        self.replace(VOTERS[1:], keep_volumes=False)
        self.cluster.wait_until_ready(EVERYONE)
        eventually(self.check_members)
        self.guide.follow("Recover Raft")
        eventually(self.check_voters)
        lost = self.workload.acknowledged - set(self.workload.ask("GET", "/v1/kv/?keys&consistent"))
        require(not lost, f"the recovery has lost {sorted(lost)}")
        eventually(self.check_copies)
        self.check_store()
        self.report(f"recovered from one volume, {len(self.workload.acknowledged)} keys kept")

        self.lose_all_volumes()
        self.check_store()
        lost = self.workload.acknowledged - set(self.workload.ask("GET", "/v1/kv/?keys&consistent"))
        require(not lost, f"the restore has lost {sorted(lost)}")
        self.report("restored a backup on empty volumes")

    def report(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:4.0f} s  {self.name}: {text}", flush=True)

    def http(self, place: str) -> tuple[str, int]:
        pod = self.cluster.pods[place]
        return pod.address, pod.port_number("http")

    def check(self, event: str) -> None:
        self.cluster.wait_until_ready(EVERYONE)
        eventually(self.check_members)
        eventually(self.check_voters)
        eventually(self.workload.check_data)
        self.check_store()
        self.report(f"{event}: one encrypted cluster, {len(self.workload.acknowledged)} keys kept")

    def check_store(self) -> None:
        if self.store:
            eventually(self.store.check_data)
            self.store.write()

    def check_copies(self) -> None:
        printed = self.cluster.pods[VOTERS[0]].execute(["/tidings", "ring", "status"]).stdout
        working = sorted(line.split()[0] for line in printed.splitlines() if line.endswith(" ok"))
        require(working == VOTERS, f"the store lacks a copy: {printed}")

    def check_members(self) -> None:
        expected = sorted(
            (place, "alive", pod.address, place if place in NODES else None)
            for place, pod in self.cluster.pods.items()
        )
        for place in EVERYONE:
            members = self.workload.request(self.http(place), "GET", "/v1/tidings/members")
            seen = sorted(
                (it["name"], it["status"], host(it["addr"]), it["tags"].get("kubernetes.node"))
                for it in members
            )
            require(seen == expected, f"{place} lists {seen}, not {expected}")
            keys = self.workload.request(self.http(place), "GET", "/v1/tidings/keys")
            used = [(it["key"] != "plain", it["held_by"]) for it in keys if it["in_use"]]
            require(used == [(True, len(EVERYONE))], f"{place} has the keys {keys}")

    def check_voters(self) -> str:
        """Returns the leader."""
        status = self.workload.request(self.http(NODES[0]), "GET", "/v1/tidings/consensus")
        voting = [it for it in status["voters"] if it["role"] in ["leader", "follower"]]
        working = sorted(it["name"] for it in voting if not it["trouble"])
        require(status["leader"] and working == VOTERS, f"not all voters work: {status}")
        return str(status["leader"])

    def require_that_none_is_ready(self, when: str) -> None:
        time.sleep(LAG + 3)
        pods = self.cluster.pods.items()
        early = [place for place, pod in pods if pod.passes(pod.container["readinessProbe"])]
        require(not early, f"{early} are ready {when}")

    def install(self) -> None:
        self.guide.follow("Install", 2)
        token = (self.guide.directory / "secret/write-token").read_text()
        self.workload = Workload(self.cluster, token)
        # The other voters wait for their volumes.
        self.cluster.create([VOTERS[0], *NODES])
        self.require_that_none_is_ready("with one voter of three")
        self.cluster.create(VOTERS[1:])
        self.guide.follow("Bootstrap Raft")
        self.workload.hold_lock()
        eventually(lambda: self.workload.write(self.workload.agent(NODES[1]), "gossip"))
        self.check("install")
        for pod in self.cluster.pods.values():
            doubts = [line for line in pod.log.read_text().splitlines() if "/data" in line]
            require(not any("WARN" in line for line in doubts), f"{pod.name} logs {doubts}")

    def create_the_store(self) -> None:
        eventually(lambda: self.guide.follow("Use the store", 0))
        self.store = Store(self.cluster, ["--pass", self.workload.token])
        self.store.write()
        eventually(lambda: self.guide.follow("Use the store", 1, TOKEN=self.workload.token))

        reply = Store(self.cluster, []).ask("get", "app:0")
        require(reply.startswith("NOAUTH"), f"a client without a token got {reply}")

    def add_the_store(self) -> None:
        """An installation without the components gets them with an upgrade."""
        self.guide.follow("Install", 1)
        self.upgrade()
        self.create_the_store()

    def keep_backups(self) -> None:
        backups.save(self.guide)
        backups.check_retention(self.guide)
        eventually(lambda: backups.check_audit_log(self.guide))

    def use_the_service(self) -> None:
        network, node = self.cluster.network, NODES[0]
        # Without kube-proxy, the name leads straight to the agent.
        network.publish("tidings.tidings", self.workload.agent(node)[0], lag=0)
        pod = {"TOKEN": self.workload.token, "POD_IP": network.own, "HOSTNAME": "web-1"}
        eventually(lambda: self.guide.follow("Use it from a workload", None, **pod))
        for path, status in [("/", 200), ("/readyz", 200), ("/v1/kv/?keys", 403)]:
            for name in ["tidings.tidings", "tidings.tidings.svc.cluster.local"]:
                headers = {"Host": f"{name}:8500"}
                answer, _ = self.workload.send(self.workload.agent(node), "GET", path, "", headers)
                require(answer.status == status, f"{name}{path} without a token: {answer.status}")
        self.scrape()
        # The registration outlasts the container.
        self.cluster.pods[node].stop(signal.SIGKILL)
        self.cluster.pods[node].start()

        def resolves() -> None:
            for node in NODES:
                server = self.cluster.endpoint("tidings", 53, "UDP", node)
                found = network.look_up("web.service.consul", server)
                require(found == network.own, f"web is at {found} for {node}")

        eventually(resolves)

    def scrape(self) -> None:
        """Does what the Prometheus Operator would make of the manifest."""
        self.guide.follow("Scrape the pods", 0)
        monitor = self.cluster.objects["PodMonitor", "tidings"]["spec"]
        (endpoint,) = monitor["podMetricsEndpoints"]
        source = endpoint["authorization"]["credentials"]
        token = self.cluster.objects["Secret", source["name"]]["data"][source["key"]]
        headers = {"Authorization": f"Bearer {base64.b64decode(token).decode()}"}
        closed = ["/v1/kv/?keys", "/v1/catalog/services", "/v1/tidings/consensus/backup"]
        for pod in self.cluster.pods.values():
            labels = pod.owner["spec"]["template"]["metadata"]["labels"].items()
            require(monitor["selector"]["matchLabels"].items() <= labels, f"{pod.name} is left out")
            to = pod.address, pod.port_number(endpoint["port"])
            for path in [endpoint["path"], *closed]:
                status = self.workload.send(to, "GET", path, "", headers)[0].status
                require(status == (403 if path in closed else 200), f"{pod.name}{path}: {status}")

    def change_the_key(self) -> None:
        def reload(expected: int) -> list[str]:
            keys = self.guide.follow("Rotate the gossip key and tokens", 1).splitlines()[1:]
            require(len(keys) == expected, f"the keys are {keys}")
            return keys

        def new_key_is_used() -> str:
            (new,) = [it for it in reload(2) if it.split()[0] != old]
            require("in use" in new, f"the new key is {new}")
            return new.split()[0]

        (old,) = [it["key"] for it in self.workload.ask("GET", "/v1/tidings/keys")]
        self.guide.follow("Rotate the gossip key and tokens", 0)
        new = eventually(new_key_is_used)
        self.guide.follow("Rotate the gossip key and tokens", 2)
        (left,) = eventually(lambda: reload(1))
        require(left.split()[0] == new, f"the key {new} should be left, not {left}")

    def upgrade(self) -> None:
        def write_with_two_voters() -> None:
            voter = next(place for place in VOTERS if place in self.cluster.pods)
            eventually(lambda: self.workload.write(self.http(voter), "service"))
            self.check_store()

        before = dict(self.cluster.pods)
        with (self.guide.directory / "agent.toml").open("a") as settings:
            settings.write("# A change replaces all pods.\n")
        self.guide.run("kubectl apply -k .", {})
        self.cluster.roll_out(write_with_two_voters)
        for place, pod in self.cluster.pods.items():
            require(pod.address != before[place].address, f"{place} has a new address")
        eventually(lambda: self.guide.follow("Upgrade or change settings"))

    def replace(self, places: list[str], keep_volumes: bool = True) -> None:
        """The new pods start at once, before anybody has noticed the crash."""
        self.cluster.delete(places, crash=True, keep_volumes=keep_volumes)
        self.cluster.create(places)

    def crash_the_leader(self) -> None:
        """Its Node's agent crashes with it."""
        leader = eventually(self.check_voters)
        self.replace([leader, self.cluster.pods[leader].node])

    def crash_each_pod(self) -> None:
        for place in EVERYONE:
            self.replace([place])
            self.check(f"crash {place}")

    def lose_a_volume(self) -> None:
        self.replace([VOTERS[-1]], keep_volumes=False)
        # The commit succeeds once the voter has joined, which is not ready before it.
        eventually(lambda: self.guide.follow("Use the store", 0))
        self.cluster.wait_until_ready(EVERYONE)
        eventually(self.check_copies)

    def lose_all_volumes(self) -> None:
        name = backups.save(self.guide)
        self.cluster.delete(NODES, crash=True)
        self.replace(VOTERS, keep_volumes=False)
        self.cluster.create(NODES)
        self.cluster.wait_until_ready(VOTERS)
        backups.restore(self.guide, name)

    def crash_all_pods(self) -> None:
        """Where addresses are reused, voters get those of other voters."""
        self.cluster.delete(EVERYONE, crash=True)
        self.cluster.create(NODES + VOTERS)

    def crash_with_late_voters(self) -> None:
        """Agents without data get the voters' addresses, to which the seeds' names still lead."""
        self.cluster.delete(NODES + VOTERS, crash=True)
        self.cluster.create(NODES)
        self.require_that_none_is_ready("without any voter, and so without the keys")
        self.cluster.create(VOTERS)

    def delete_all_pods(self) -> None:
        self.cluster.delete(EVERYONE, crash=False)
        self.cluster.create(EVERYONE)


def host(address: str) -> str:
    return address.rpartition(":")[0].strip("[]")
