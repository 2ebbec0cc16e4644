"""Shows that the pods of packaging/kubernetes keep their cluster while all addresses change.

tests/kubernetes/run [RUN...] follows docs/guides/kubernetes.md once for each run, then takes the
pods through its events. With SOAK=1, each run has all events. It needs root for the namespaces,
and `kubectl` or the program in KUBECTL. The logs stay in target/clients/pods.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import threading
import traceback
from pathlib import Path
from typing import NoReturn

from tests.harness.support import INSTALLED, TIDINGS, call, skip
from tests.kubernetes.pods.cluster import Cluster
from tests.kubernetes.pods.files import Image
from tests.kubernetes.pods.guide import Guide
from tests.kubernetes.pods.network import Network
from tests.kubernetes.pods.pod import Surroundings
from tests.kubernetes.pods.story import Story

IPV4, IPV6 = "10.244.0.0/24", "fd00:10:244::/64"
# The pod network, whether a new pod gets the address of another one, and the events.
RUNS = {
    "ipv4": (IPV4, True, ["use_the_service", "upgrade", "change_the_key", "crash_all_pods"]),
    "ipv6": (IPV6, False, ["use_the_service", "upgrade", "lose_a_volume", "crash_all_pods"]),
    "outages": (IPV4, True, ["crash_the_leader", "crash_with_late_voters", "delete_all_pods"]),
}
# This ends the held lock, so it is a run of its own, which starts only if it is named.
RECOVERY: dict[str, tuple[str, bool, list[str]]] = {"recovery": (IPV4, True, [])}
LOGS = INSTALLED / "pods"


def isolated(name: str, kubectl: str, program: str) -> None:
    """Runs in new namespaces, so its end removes all pods."""

    def fail(error: BaseException | None) -> NoReturn:
        print(f"FAILED: {name}:", "".join(traceback.format_exception(error)), flush=True)
        os._exit(1)  # an ordinary exit would wait for the other threads

    sys.excepthook = lambda _kind, error, _traceback: fail(error)
    threading.excepthook = lambda raised: fail(raised.exc_value)
    prefix, reuses_addresses, events = (RUNS | RECOVERY)[name]
    if os.environ.get("SOAK"):
        events = list(dict.fromkeys(it for run in RUNS.values() for it in run[2]))
        events += ["crash_each_pod", "upgrade", "crash_all_pods"]
    # Memory, so that the flushes of other programs cannot delay the voters.
    call(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", Path.cwd()])
    os.chdir(Path.cwd())
    os.umask(0o022)
    os.environ.clear()
    os.environ.update(HOME=str(Path.cwd()), PATH=f"{Path.cwd()}/bin:/usr/sbin:/usr/bin:/sbin:/bin")
    image = Image(Path(program))
    Path("bin").mkdir()
    Path("bin/tidings").symlink_to(image.inside(image.entrypoint[0]))
    cluster = Cluster(Surroundings(image, Network(prefix), LOGS / name, {}), reuses_addresses)
    story = Story(name, cluster, Guide(cluster, kubectl))
    if name in RECOVERY:
        story.recover()
    else:
        story.play(events)


def main() -> None:
    names = sys.argv[1:] or list(RUNS)
    if not set(names) <= (RUNS | RECOVERY).keys():
        sys.exit(f"FAILED: the runs are {', '.join(RUNS | RECOVERY)}, not {names}")
    isolate = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    allowed = subprocess.run([*isolate, "true"], check=False, capture_output=True, text=True)
    if allowed.returncode:
        return skip(f"the pods need namespaces of their own: {allowed.stderr.strip()}")
    kubectl = shutil.which(os.environ.get("KUBECTL", "kubectl"))
    if not kubectl:
        sys.exit("FAILED: kubectl renders the manifests. Install it, or name it in KUBECTL.")
    programs = [Path(kubectl).absolute(), Path(TIDINGS).resolve()]
    runs = {}
    with tempfile.TemporaryDirectory() as directory:
        for name in names:
            shutil.rmtree(LOGS / name, ignore_errors=True)
            (LOGS / name).mkdir(parents=True)
            Path(directory, name).mkdir()
            script = [sys.executable, __file__, "--isolated", name, *programs]
            runs[name] = subprocess.Popen([*isolate, *map(str, script)], cwd=Path(directory, name))
        failed = [name for name, run in runs.items() if run.wait()]
    for log in sorted(log for name in failed for log in (LOGS / name).iterdir()):
        lines = log.read_text(errors="replace").splitlines()
        print(f"==> {log} <==", *(line[:300] for line in lines[-20:]), sep="\n")
    if failed:
        sys.exit(
            f"FAILED: tests/kubernetes/run {' '.join(failed)}; the reason stands above the logs"
        )


if __name__ == "__main__":
    isolated(*sys.argv[2:]) if sys.argv[1:2] == ["--isolated"] else main()
