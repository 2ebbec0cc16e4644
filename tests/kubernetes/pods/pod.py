"""One pod: does what a kubelet does with the fields that the manifests use."""

import http.client
import os
import re
import signal
import ssl
import subprocess
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from tests.harness import LONG_PATIENCE, Failed, Sandbox, call, require

from .files import Image, Object, attach_claim, contents, create_volume, project
from .network import Network, authority


@dataclass
class Surroundings:
    """What all pods share."""

    image: Image
    network: Network
    logs: Path
    objects: dict[tuple[str, str], Object]


class Pod:
    def __init__(
        self, around: Surroundings, owner: Object, name: str, node: str, address: str
    ) -> None:
        self.around, self.owner = around, owner
        self.name, self.node, self.address = name, node, address
        self.spec = owner["spec"]["template"]["spec"]
        (self.container,) = self.spec["containers"]
        self.security = self.spec["securityContext"] | self.container["securityContext"]
        self.ready = False
        self.sandbox = Sandbox(name)
        self.inside = self.sandbox.inside
        self.port = around.network.connect(self.sandbox.holder.pid, address)
        self.directory = Path(self.port).resolve()
        self.log = around.logs / f"{self.port}-{name}.log"
        self.root = self.directory / "root"
        self.mount()
        self.start()

    def mount(self) -> None:
        def bind(source: Path, target: str, read_only: bool) -> None:
            mode = "ro" if read_only else "rw"
            call(["mount", "--bind", "-o", mode, source, f"{self.root}{target}"])

        self.root.mkdir(parents=True)
        bind(self.around.image.root, "/", self.security.get("readOnlyRootFilesystem", False))
        resolv_conf = self.around.network.resolv_conf(self.owner["metadata"]["namespace"])
        (self.directory / "resolv.conf").write_text(resolv_conf)
        bind(self.directory / "resolv.conf", "/etc/resolv.conf", True)
        volumes, group = {}, self.security.get("fsGroup", 0)
        for volume in self.spec["volumes"]:
            if name := volume.get("persistentVolumeClaim", {}).get("claimName"):
                require(("PersistentVolumeClaim", name) in self.around.objects, f"{name} exists")
                volumes[volume["name"]] = Path("claims", name).resolve()
                attach_claim(volumes[volume["name"]], group)
            else:
                volumes[volume["name"]] = self.directory / volume["name"]
                create_volume(volumes[volume["name"]], group, 0o777)
        for claim in self.owner["spec"].get("volumeClaimTemplates", []):
            volumes[claim["metadata"]["name"]] = path = self.claims() / claim["metadata"]["name"]
            attach_claim(path, group)
        self.project()
        for mount in self.container["volumeMounts"]:
            self.around.image.inside(mount["mountPath"]).mkdir(parents=True, exist_ok=True)
            bind(volumes[mount["name"]], mount["mountPath"], mount.get("readOnly", False))

    def claims(self) -> Path:
        """The volumes that outlast the pod."""
        return Path("claims", self.name).resolve()

    def project(self) -> None:
        """Writes the present Secrets and ConfigMaps to their volumes."""
        kinds = [("secret", "Secret", "secretName"), ("configMap", "ConfigMap", "name")]
        for volume in self.spec["volumes"]:
            for field, kind, name in kinds:
                if source := volume.get(field):
                    mode = source.get("defaultMode", 0o644)
                    found = self.around.objects[kind, source[name]]
                    if items := source.get("items"):
                        chosen = {item["path"]: found["data"][item["key"]] for item in items}
                        found = found | {"data": chosen}
                    project(found, self.directory / volume["name"], mode)

    def variables(self) -> dict[str, str]:
        require(self.spec.get("enableServiceLinks") is False, "the test sets no service links")
        fields = {"metadata.name": self.name, "spec.nodeName": self.node}
        fields["status.podIP"] = self.address
        found = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOSTNAME": self.name}
        for variable in self.container["env"]:
            match variable:
                case {"value": text}:
                    value = expand(text, found)
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    value = fields[path]
                case _:
                    source = variable["valueFrom"]["secretKeyRef"]
                    secret = contents(self.around.objects["Secret", source["name"]])
                    value = secret[source["key"]].decode()
            found[variable["name"]] = value
        return found

    def as_user(self) -> list[str]:
        user = "--userspec={runAsUser}:{runAsGroup}".format(**self.security)
        groups = f"--groups={self.security.get('fsGroup', '')}"
        return ["setpriv", "--no-new-privs", "chroot", user, groups, str(self.root)]

    def start(self) -> None:
        """Starts the container, as process 1."""
        self.env = self.variables()
        command = self.container.get("command", self.around.image.entrypoint)
        command = [expand(word, self.env) for word in command + self.container["args"]]
        first = ["unshare", "--pid", "--fork", f"--mount-proc={self.root}/proc"]

        # As with runc, the output is a pipe of the container's user, who can so open /dev/stdout.
        reader, writer = os.pipe()
        os.fchown(writer, self.security["runAsUser"], -1)
        with self.log.open("ab") as log:
            self.logger = subprocess.Popen(["cat"], stdin=reader, stdout=log)
            self.process = subprocess.Popen(
                [*self.inside, *first, *self.as_user(), *command],
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=writer,
                stderr=writer,
            )
        os.close(reader)
        os.close(writer)

        self.stopping = threading.Event()
        if self.owner["kind"] != "Job":
            threading.Thread(target=self.supervise, args=[self.stopping], daemon=True).start()

    def finish(self) -> None:
        """Waits until the pod of a Job has ended, and all its output is in the log."""
        self.process.wait(LONG_PATIENCE)
        self.logger.wait(LONG_PATIENCE)
        self.disconnect()

    def execute(self, command: list[str], given: str = "") -> subprocess.CompletedProcess[str]:
        # Unlike chroot, this can enter a directory. It keeps only the user's own group.
        enter = ["unshare", f"--root={self.root}", f"--wd={self.container.get('workingDir', '/')}"]
        user = "--setuid={runAsUser} --setgid={runAsGroup}".format(**self.security).split()
        command = [*self.inside, "setpriv", "--no-new-privs", *enter, *user, *command]
        return subprocess.run(
            command, check=False, env=self.env, input=given, capture_output=True, text=True
        )

    def port_number(self, port: int | str) -> int:
        named = {it["name"]: int(it["containerPort"]) for it in self.container["ports"]}
        return port if isinstance(port, int) else named[port]

    def passes(self, probe: Object) -> bool:
        target = authority(self.address, self.port_number(probe["httpGet"]["port"]))
        timeout = probe.get("timeoutSeconds", 1)
        connection = http.client.HTTPConnection(target, timeout=timeout)
        if probe["httpGet"].get("scheme") == "HTTPS":
            # A kubelet verifies no certificate.
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            connection = http.client.HTTPSConnection(target, timeout=timeout, context=context)
        try:
            connection.request("GET", probe["httpGet"]["path"])
            return 200 <= connection.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def supervise(self, stopping: threading.Event) -> None:
        """Fails the test where a kubelet would restart the container."""
        due, failures = {"startupProbe": 0.0}, dict[str, int]()
        while not stopping.wait(0.1):
            code = self.process.poll()
            require(code is None or stopping.is_set(), f"{self.name} exited with {code}")
            for kind in [kind for kind, at in due.items() if at <= time.monotonic()]:
                probe = self.container[kind]
                due[kind] = time.monotonic() + probe["periodSeconds"]
                passed = self.passes(probe)
                if stopping.is_set():
                    return
                failures[kind] = 0 if passed else failures.get(kind, 0) + 1
                failed = failures[kind] >= probe["failureThreshold"]
                if kind == "readinessProbe":
                    self.ready = passed or self.ready and not failed
                elif failed:
                    raise Failed(f"{self.name} failed its {kind}")
                elif passed and kind == "startupProbe":
                    due = {"livenessProbe": 0, "readinessProbe": 0}

    def stop(self, how: signal.Signals) -> None:
        """Ends the container. After SIGTERM, it must exit cleanly within the grace period."""
        self.stopping.set()
        self.ready = False
        os.kill(int(subprocess.check_output(["pgrep", "--parent", str(self.process.pid)])), how)
        code = self.process.wait(self.spec["terminationGracePeriodSeconds"])
        require(how == signal.SIGKILL or code == 0, f"{self.name} exited with {code} on SIGTERM")

    def disconnect(self) -> None:
        """From now on the address is silent, and another pod can have it."""
        call(["ip", "link", "delete", self.port])
        self.sandbox.holder.kill()
        self.sandbox.holder.wait()


def expand(text: str, variables: dict[str, str]) -> str:
    """Kubernetes would keep an unknown $(NAME) as it is. Here that is an error."""
    return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)
