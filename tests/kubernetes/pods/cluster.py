"""Stands in for the controllers of Kubernetes: keeps the objects, and runs their pods."""

import secrets
import shutil
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from tests.harness import eventually, require

from .files import Object
from .pod import Pod, Surroundings

NODES = ["node-a", "node-b", "ip-10-0-3-17.eu-central-1.compute.internal"]


class Cluster:
    def __init__(self, around: Surroundings, reuses_addresses: bool) -> None:
        self.around, self.reuses_addresses = around, reuses_addresses
        self.objects, self.network = around.objects, around.network
        # By a name that a pod shares with its replacement: its own, or that of its Node.
        self.pods: dict[str, Pod] = {}
        # The finished pod of each Job.
        self.jobs: dict[str, Pod] = {}
        self.freed: list[str] = []
        self.last_address: dict[str, str] = {}

    def apply(self, objects: list[Object]) -> None:
        for it in objects:
            self.objects[it["kind"], it["metadata"]["name"]] = it
        for pod in self.pods.values():
            pod.project()

    def wanted(self) -> dict[str, tuple[Object, str]]:
        """The owner and the Node of each pod that should exist."""
        found: dict[str, tuple[Object, str]] = {}
        for (kind, name), owner in self.objects.items():
            if kind == "DaemonSet":
                found |= {node: (owner, node) for node in NODES}
            elif kind == "StatefulSet":
                require(owner["spec"]["podManagementPolicy"] == "Parallel", "voters start together")
                ordinals = range(owner["spec"]["replicas"])
                found |= {f"{name}-{at}": (owner, NODES[at]) for at in ordinals}
        return found

    def create(self, places: list[str]) -> None:
        for place in places:
            owner, node = self.wanted()[place]
            address = self.last_address[place] = self.address_for(place)
            generated = f"{owner['metadata']['name']}-{secrets.token_hex(3)}"
            name = generated if owner["kind"] == "DaemonSet" else place
            self.pods[place] = pod = Pod(self.around, owner, name, node, address)
            self.publish(pod, address)

    def address_for(self, place: str) -> str:
        """Never the address of the pod's predecessor, and if possible that of another pod."""
        others = [it for it in self.freed if it != self.last_address.get(place)]
        if not (self.reuses_addresses and others):
            return next(self.network.unused)
        self.freed.remove(others[-1])
        return others[-1]

    def publish(self, pod: Pod, address: str | None) -> None:
        if name := pod.owner["spec"].get("serviceName"):
            service = self.objects["Service", name]
            require(service["spec"]["clusterIP"] == "None", f"{name} is headless")
            require(service["spec"]["publishNotReadyAddresses"], f"{name} has unready pods")
            require(selects(service, pod), f"{name} selects {pod.name}")
            self.network.publish(f"{pod.name}.{name}.{service['metadata']['namespace']}", address)

    def delete(self, places: list[str], crash: bool, keep_volumes: bool = True) -> None:
        """In a crash, the Node loses power: its peers get no sign of it."""
        pods = [self.pods.pop(place) for place in places]
        if not crash:
            with ThreadPoolExecutor(len(pods)) as pool:
                list(pool.map(lambda pod: pod.stop(signal.SIGTERM), pods))
        for pod in pods:
            pod.disconnect()
        for pod in pods:
            if crash:
                pod.stop(signal.SIGKILL)
            if not keep_volumes:
                shutil.rmtree(pod.claims())
            self.freed.append(pod.address)
            self.publish(pod, None)

    def wait_until_ready(self, places: list[str]) -> None:
        def ready() -> None:
            waiting = [place for place in places if not self.pods[place].ready]
            require(not waiting, f"not ready: {waiting}")

        eventually(ready)

    def roll_out(self, meanwhile: Callable[[], None]) -> None:
        """Replaces one outdated pod of each owner at a time, and waits for its readiness only."""
        while True:
            wanted = self.wanted().items()
            old = {it["kind"]: place for place, (it, _) in wanted if self.pods[place].owner != it}
            if not (places := list(old.values())):
                return
            self.delete(places, crash=False)
            meanwhile()
            self.create(places)
            self.wait_until_ready(places)

    def run_job(self, job: Object) -> None:
        self.route("tidings-voters")
        name = job["metadata"]["name"]
        self.jobs[name] = Pod(self.around, job, name, NODES[0], next(self.network.unused))
        self.jobs[name].finish()

    def route(self, name: str) -> None:
        """Without kube-proxy, the name of a Service leads straight to one of its ready pods."""
        service = self.objects["Service", name]
        pods = [pod for pod in self.pods.values() if pod.ready and selects(service, pod)]
        require(pods, f"{name} has a ready pod")

        for port in service["spec"]["ports"]:
            require(pods[-1].port_number(port["targetPort"]) == port["port"], f"{name} maps {port}")
        self.network.publish(f"{name}.{service['metadata']['namespace']}", pods[-1].address, lag=0)

    def labelled(self, label: str) -> list[Pod]:
        """The running and the finished pods that have a label, given as KEY=VALUE."""
        key, value = label.split("=")
        pods = [*self.pods.values(), *self.jobs.values()]
        return [pod for pod in pods if selects({"spec": {"selector": {key: value}}}, pod)]

    def endpoint(self, name: str, port: int, protocol: str, node: str) -> tuple[str, int]:
        """Where a Service leads the pods of a Node."""
        service = self.objects["Service", name]
        require(service["spec"]["internalTrafficPolicy"] == "Local", f"{name} stays on the Node")
        pods = [it for it in list(self.pods.values()) if it.node == node and selects(service, it)]
        require(len(pods) == 1 and pods[0].ready, f"{name} has one ready pod on {node}")
        ports = {(it["port"], it["protocol"]): it["targetPort"] for it in service["spec"]["ports"]}
        return pods[0].address, pods[0].port_number(ports[port, protocol])


def selects(service: Object, pod: Pod) -> bool:
    labels = pod.owner["spec"]["template"]["metadata"]["labels"]
    return bool(service["spec"]["selector"].items() <= labels.items())
