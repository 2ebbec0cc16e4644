"""Follows the guides in docs/ as a reader does: writes their files and runs their commands.

Each page has its own network namespace and copy of /etc, with the default ports.
`systemctl` starts the programs directly, and VictoriaMetrics stands in for Prometheus.
"""

import pathlib
import re
import shutil
import subprocess
import sys

from tests.harness import PATIENCE, peers, shell, steps, wait

# What a reader has before the first step.
BEFORE = """
mkdir -p /etc/tidings/services /etc/traefik /etc/prometheus /etc/haproxy
echo 'services = "/etc/tidings/services"' > /etc/tidings/agent.toml
(cd /usr/share/doc && exec python3 -m http.server 8080) > /dev/null 2>&1 &
"""
SERVICES = {
    "tidings": "tidings agent --config /etc/tidings/agent.toml",
    "traefik": "traefik --configFile=/etc/traefik/traefik.yml",
    "haproxy": "haproxy -db -f /etc/haproxy/haproxy.cfg",
    "prometheus": "victoria-metrics -httpListenAddr=127.0.0.1:9090 -storageDataPath=$PWD/metrics"
                  " -promscrape.config=/etc/prometheus/prometheus.yml",
}
SYSTEMCTL = """#!/bin/sh
if [ -e "$2.pid" ]; then
    pid=$(cat "$2.pid")
    kill "$pid"
    while readlink "/proc/$pid/exe"; do sleep 0.05; done > /dev/null
    rm "$2.pid"
fi
[ "$1" = stop ] && exit
case "$2" in
%s
esac > "$2.log" 2>&1 &
echo $! > "$2.pid"
"""


def run(command, expected=""):
    """Repeats a command until it succeeds and prints what the page shows, if it shows anything. An
    ellipsis stands for any text."""
    pattern = re.escape(expected).replace("…", ".*")
    printed = ""

    def works():
        nonlocal printed
        succeeded, printed = shell(command, seconds=PATIENCE)
        return succeeded and (not expected or re.fullmatch(pattern, printed))

    wait(lambda: f"{command}\nexpected: {expected}\nprinted: {printed}", works, pause=0.2)


def follow(page):
    peers.offer("traefik", "haproxy", "dig", "victoria-metrics")
    cases = "\n".join(f"{name}) exec {command} ;;" for name, command in SERVICES.items())
    peers.add_script("systemctl", SYSTEMCTL % cases)
    shutil.copytree("/etc", "etc", symlinks=True)
    subprocess.run(["mount", "--bind", "etc", "/etc"], check=True)
    run(BEFORE)
    run("systemctl restart tidings")
    for _, first, second in steps(f"integrations/{page}"):
        if first.startswith("/etc/"):
            path = pathlib.Path(first)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(second)
        else:
            run(first, second)
    print(f"the guide for {page} works as written")


follow(sys.argv[1])
