"""Runs the manual's commands for containers and the Compose file under Docker.

The machine has no route outside, and each image is there before a command names it.
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.harness import TIDINGS, call, peers, require, steps

from .guest import ADDRESS, Guest, require_output

PLUGINS = "usr/local/lib/docker/cli-plugins"
# The names and the files of this stand-in are those that the application needs of `busybox:1`.
BUSYBOX = """set -e
mkdir -p /root/busybox/bin /root/busybox/tmp; cd /root/busybox
cp /bin/busybox bin; chroot . /bin/busybox --install -s /bin
cp -r /root/libraries/. .; tar -c . | docker import - busybox:1
"""
IS_QUIET = "[ $(vmstat 5 2 | awk 'END { print $15 }') -ge 25 ]"  # the idle share, in percent
# A release is static. Any other build needs the C library, which the image lacks.
ADD_LIBRARIES = """set -e
docker create --name bare {image} > /dev/null; docker cp /root/libraries/. bare:/
docker commit bare {image}; docker rm --volumes bare
"""


def prepare(guest: Guest) -> None:
    [archive] = Path("packages").glob("*.oci.tar")
    shutil.copy(archive, guest.root / "root" / archive.name.replace(".oci", "-linux-x86_64.oci"))

    (guest.root / PLUGINS).mkdir(parents=True)
    compose = next(
        path for path in peers.folder("compose").rglob("docker-compose") if path.is_file()
    )
    shutil.copy(compose, guest.root / PLUGINS)

    libraries = guest.root / "root/libraries"
    libraries.mkdir()
    needed = subprocess.run(["ldd", TIDINGS], check=False, capture_output=True, text=True).stdout
    for library in re.findall(r"(/\S+) \(", needed):
        call(["install", "-D", library, libraries / library[1:]])

    call(["tidings", "setup", "init", "cluster", f"a={ADDRESS}"], capture_output=True)
    call(["cp", "-rp", "cluster/hosts/a/.", guest.root / "etc/tidings"])
    call(["chmod", "755", guest.root / "etc/tidings"])
    call(["chroot", guest.root, "systemctl", "mask", "tidings"], capture_output=True)


def commands(page: str, label: str) -> list[tuple[str, str]]:
    return [(command, expected) for block, command, expected in steps(page) if block == label]


def load_image(guest: Guest) -> str:
    load, _ = commands("start/installing", "container")[0]
    image = guest.run(load).split()[-1]
    guest.run(ADD_LIBRARIES.format(image=image))
    return image


def run_production_container(guest: Guest, image: str) -> None:
    for command, _ in commands("start/installing", "container")[1:]:
        guest.run(command)

    call(["tidings", "setup", "finish", "cluster", "--timeout", "4m"])
    guest.run("docker kill -s HUP tidings")
    guest.wait_for("docker logs tidings 2>&1 | grep -q 'reload done'")
    guest.run("docker rm --force tidings")

    named = guest.run(
        "ctr -n k8s.io images import --no-unpack tidings-*.oci.tar; ctr -n k8s.io images list -q"
    )
    require(f"/library/{image}" in named, f"containerd calls the image {named}")
    print("the container starts with the files of `setup`")


def run_throwaway_container(guest: Guest) -> None:
    [(command, _)] = commands("start/installing#an-agent-for-development", "container")
    guest.run(command)
    guest.wait_for("curl -sf localhost:8500/readyz")

    guest.run("tidings lock locks/report -- true")
    counted = guest.run("printf 'INCR visits\\r\\nQUIT\\r\\n' | busybox nc 127.0.0.1 6379")
    require(counted.startswith(":1"), f"Redis answers {counted}")
    guest.run("tidings service register web --port 80")
    guest.run("busybox nslookup -type=a web.service.consul 127.0.0.1:8600")
    guest.run("docker stop tidings-dev")
    print("`agent --dev` works in a container")


def run_compose(guest: Guest) -> None:
    guest.run(BUSYBOX)
    for command, expected in commands("start/installing#an-agent-for-development", "compose"):
        # `up --wait` prints nothing about a container that does not become healthy.
        logs = "{ docker compose ps --all; docker compose logs --tail 20; false; }"
        printed = guest.run(f"cd /usr/share/tidings/compose && timeout 480 {command} || {logs}")
        require_output(command, printed, expected)
        if " up " in command:
            # Three agents on emulated processors miss deadlines until their start is over.
            guest.wait_for(IS_QUIET, 600)
    print("the Compose file works as written")


def main(cases: list[str]) -> None:
    guest = Guest()
    prepare(guest)
    guest.boot()
    guest.run("systemctl start docker")
    image = load_image(guest)

    runs = {
        "production": lambda: run_production_container(guest, image),
        "dev": lambda: run_throwaway_container(guest),
        "compose": lambda: run_compose(guest),
    }
    for case in cases or runs:
        runs[case]()


main(sys.argv[1:])
