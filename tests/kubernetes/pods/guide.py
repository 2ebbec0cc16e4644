"""Runs the commands of the guide, with a `kubectl` that acts on the stand-in for Kubernetes."""

import json
import os
import re
import subprocess
import sys
import threading
from multiprocessing.connection import Listener
from pathlib import Path

from tests.harness import CHECKOUT, LONG_PATIENCE, commands, require

from .cluster import Cluster
from .files import Object

STAND_IN = """#!{python} -S
import os, sys
from multiprocessing.connection import Client
given = sys.stdin.read() if "-" in sys.argv else ""
with Client("{socket}") as test:
    test.send((sys.argv[1:], os.getcwd(), given))
    code, printed, errors = test.recv()
print(printed, end="", flush=True)
print(errors, end="", file=sys.stderr)
sys.exit(code)
"""


class Guide:
    def __init__(self, cluster: Cluster, kubectl: str) -> None:
        self.cluster, self.real_kubectl = cluster, kubectl
        self.directory = CHECKOUT
        self.text = (CHECKOUT / "docs/guides/kubernetes.md").read_text()
        listener = Listener(str(Path("kubectl.socket").resolve()))
        script = Path("bin/kubectl")
        script.write_text(STAND_IN.format(python=sys.executable, socket=listener.address))
        script.chmod(0o755)
        threading.Thread(target=self.serve, args=[listener], daemon=True).start()

    def blocks(self, heading: str) -> list[tuple[str, str]]:
        section = self.text.split(f"\n## {heading}\n")[1].split("\n## ")[0]
        return re.findall(r"^```(\w+)\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)

    def follow(self, heading: str, block: int | None = None, **variables: str) -> str:
        """Follows a section, or one of its blocks. Returns the output of the last command."""
        blocks, printed = self.blocks(heading), ""
        for kind, text in blocks if block is None else [blocks[block]]:
            if kind == "yaml":
                (self.directory / text.split()[1]).write_text(text)
                continue
            for command, expected in commands(text.splitlines()):
                printed = self.run(command, variables)
                pattern = re.escape(expected or "…").replace("…", ".*")
                matches = re.fullmatch(pattern, printed, re.DOTALL)
                require(matches, f"`{command}` printed\n{printed}")
        return printed

    def run(self, command: str, variables: dict[str, str]) -> str:
        if command.startswith("cd "):
            self.directory /= Path(command.removeprefix("cd ")).expanduser()
            return ""
        done = subprocess.run(
            ["bash", "-e", "-o", "pipefail", "-c", command],
            check=False,
            cwd=self.directory,
            env=os.environ | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=4 * LONG_PATIENCE,
        )
        require(done.returncode == 0, f"`{command}` ended with {done.returncode}\n{done.stdout}")
        return done.stdout.strip()

    def serve(self, listener: Listener) -> None:
        while True:
            with listener.accept() as caller:
                caller.send(self.kubectl(*caller.recv()))

    def kubectl(self, words: list[str], directory: str, given: str) -> tuple[int, str, str]:
        def offline(*words: str, given: str = "") -> str:
            command = [self.real_kubectl, *words]
            return subprocess.check_output(command, cwd=directory, input=given, text=True)

        def apply(yaml: str) -> tuple[int, str, str]:
            # An empty patch turns YAML into JSON.
            text = offline("patch", "--local", "-f-", "--type=merge", "-p{}", "-ojson", given=yaml)
            self.cluster.apply(objects(text))
            return 0, "", ""

        pods = {pod.name: pod for pod in self.cluster.pods.values()}
        match words:
            case ["apply", "-k", path]:
                return apply(offline("kustomize", path))
            case ["apply", "--server-side", "-f", "-"]:
                return apply(given)
            case ["apply", "-f", path]:
                return apply(Path(directory, path).read_text())
            case ["-n", "tidings", "create", "secret", *rest] if "--dry-run=client" in rest:
                return 0, offline(*words), ""
            case ["-n", "tidings", "get", "pods", "-l", label, "-o", "name"]:
                return 0, "".join(f"pod/{pod.name}\n" for pod in self.cluster.labelled(label)), ""
            case ["-n", "tidings", "logs", "-l", label, "-c", "agent", "--tail=-1", "--prefix"]:
                return 0, "".join(pod.log.read_text() for pod in self.cluster.labelled(label)), ""
            case ["patch", "--local", *_]:
                return 0, offline(*words, given=given), ""
            case ["-n", "tidings", "rollout", "status", owner]:
                wanted = self.cluster.wanted().items()
                places = [place for place, (it, _) in wanted if reference(it) == owner]
                self.cluster.wait_until_ready(places)
                return (0, "", "") if places else (1, "", f"there is no {owner}")
            case ["-n", "tidings", "exec", "-i", name, "--", *command]:
                done = pods[name].execute(command, given)
                return done.returncode, done.stdout, done.stderr
            case (
                ["-n", "tidings", "exec", name, "--", *command]
                | ["-n", "tidings", "exec", name, "-c", "agent", "--", *command]
            ):
                done = pods[name.removeprefix("pod/")].execute(command)
                return done.returncode, done.stdout, done.stderr
            case ["-n", "tidings", *rest]:
                return self.kubectl_for_jobs(rest, given)
        return 1, "", f"the stand-in for kubectl does not know {words}"

    def kubectl_for_jobs(self, words: list[str], given: str) -> tuple[int, str, str]:
        match words:
            case ["create", "job", name, source, "--dry-run=client", "-o", "json"]:
                cron = self.cluster.objects["CronJob", source.removeprefix("--from=cronjob/")]
                metadata = {"name": name, "namespace": cron["metadata"]["namespace"]}
                job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata}
                return 0, json.dumps(cron["spec"]["jobTemplate"] | job), ""
            case ["create", "-f", "-"]:
                self.cluster.run_job(json.loads(given))
                return 0, "", ""
            case ["get", name, "-o", "jsonpath={.status.conditions[*].type}"]:
                code = self.cluster.jobs[name.removeprefix("job/")].process.returncode
                return 0, "FailureTarget Failed" if code else "SuccessCriteriaMet Complete", ""
            case ["logs", name]:
                return 0, self.cluster.jobs[name.removeprefix("job/")].log.read_text(), ""
            case ["patch", "cronjob", name, "-p", patch]:
                self.cluster.objects["CronJob", name]["spec"] |= json.loads(patch)["spec"]
                return 0, "", ""
        return 1, "", f"the stand-in for kubectl does not know {words}"


def reference(it: Object) -> str:
    return f"{it['kind'].lower()}/{it['metadata']['name']}"


def objects(text: str) -> list[Object]:
    """Reads JSON objects that follow each other."""
    found = []
    while text := text.lstrip():
        it, end = json.JSONDecoder().raw_decode(text)
        found.append(it)
        text = text[end:]
    return found
