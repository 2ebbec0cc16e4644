"""Shows that the pods of packaging/kubernetes keep their cluster while all addresses change.

Each run follows docs/guides/kubernetes.md, and then takes the pods through its events. With SOAK=1,
each run has all events that apply to it.
"""

import os
import sys
import threading
import traceback
from pathlib import Path

from tests.harness import LOGS, TIDINGS, peers
from tests.kubernetes.pods.cluster import Cluster
from tests.kubernetes.pods.files import Image
from tests.kubernetes.pods.guide import Guide
from tests.kubernetes.pods.network import Network
from tests.kubernetes.pods.pod import Surroundings
from tests.kubernetes.pods.secure import SecureStory
from tests.kubernetes.pods.story import Story

IPV4, IPV6 = "10.244.0.0/24", "fd00:10:244::/64"
# The pod network, whether a new pod gets the address of another one, and the events.
RUNS = {
    "ipv4": (IPV4, True, ["use_the_service", "add_the_store", "change_the_key", "crash_all_pods"]),
    "ipv6": (IPV6, False, ["use_the_service", "upgrade", "lose_a_volume", "crash_all_pods"]),
    "outages": (IPV4, True, ["crash_the_leader", "crash_with_late_voters", "delete_all_pods"]),
    "secure": (IPV4, False, []),
}
# This ends the held lock, so it is a run of its own, which starts only if it is named.
RECOVERY: dict[str, tuple[str, bool, list[str]]] = {"recovery": (IPV4, True, [])}


def main(name: str) -> None:
    def fail(raised: threading.ExceptHookArgs) -> None:
        traceback.print_exception(raised.exc_value)
        os._exit(1)

    threading.excepthook = fail
    prefix, reuses_addresses, events = (RUNS | RECOVERY)[name]
    if os.environ.get("SOAK") and name == "secure":
        events = ["upgrade", "lose_a_volume", "crash_all_pods", "delete_all_pods"]
        events += ["lose_all_volumes"]
    elif os.environ.get("SOAK"):
        events = list(dict.fromkeys(it for run in RUNS.values() for it in run[2]))
        events += ["keep_backups", "crash_each_pod", "upgrade", "crash_all_pods"]
    os.umask(0o022)
    os.environ.clear()
    os.environ.update(HOME=str(Path.cwd()), PATH=f"{Path.cwd()}/bin:/usr/sbin:/usr/bin:/sbin:/bin")
    image = Image(TIDINGS)
    Path("bin/tidings").unlink()
    Path("bin/tidings").symlink_to(image.inside(image.entrypoint[0]))
    Path("bin/valkey-cli").symlink_to(peers.path("valkey-cli"))
    cluster = Cluster(Surroundings(image, Network(prefix), LOGS, {}), reuses_addresses)
    kind = SecureStory if name == "secure" else Story
    story = kind(name, cluster, Guide(cluster, str(peers.path("kubectl"))))
    if name in RECOVERY:
        story.recover()
    else:
        story.play(events)


if __name__ == "__main__":
    main(sys.argv[1])
