"""Follows docs/start/production.md and docs/operating/hosts.md, and checks what they promise.

The package's script prepares each host. Stand-ins replace SSH, and run the lines of the unit as
its user, without its sandbox. No command of the page gets a second attempt.
"""

import json
import re
import shlex
import ssl
import time
from pathlib import Path

from tests.harness import (
    CHECKOUT,
    LOGS,
    TIDINGS,
    Host,
    add_switches,
    call,
    network_of,
    peers,
    require,
    steps,
    wait,
)

ADDRESSES = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3", "web-1": "10.0.0.4"}
SERVICES = ". cluster/env; tidings services web"
GROUP = '[[groups]]\nname = "app"\nnames = "app-*"\nservices = ["app"]\nsecrets = "issuer"\n'
# The lines that a command adds if the agents are slow.
ONLY_IF_SLOW = r"(?m)^tidings: (waiting for|warning: \S+ is down, slow or not ready,) .*\n"
SYSTEMCTL = """#!/bin/sh
as_user="setpriv --reuid {User} --regid {Group} --init-groups --no-new-privs env {Environment}"
case "$1" in
reload) exec $as_user {ExecReload} ;;
show) [ -e "/proc/$(cat /run/tidings.pid 2>&1)/exe" ] && exec cat /run/tidings.pid || exec echo 0 ;;
start | stop | restart) ;;
*) exec /usr/bin/systemctl --root / "$@" ;;
esac
if [ -e /run/tidings.pid ]; then
    pid=$(cat /run/tidings.pid)
    kill "$pid"
    while readlink "/proc/$pid/exe"; do sleep 0.05; done > /dev/null
    rm -r /run/tidings.pid /run/{RuntimeDirectory}
fi
[ "$1" = stop ] && exit
install -d -o {User} /run/{RuntimeDirectory} /var/lib/{StateDirectory} /var/log/{LogsDirectory}
umask {UMask}
# Ansible ends the process group of a task.
setsid $as_user {ExecStart} >> "{logs}/agent-$(hostname).log" 2>&1 &
echo $! > /run/tidings.pid
[ "$2" = --no-block ] && exit
timeout 60 sh -c "until curl -sf 127.0.0.1:8500/readyz; do
    [ -e /proc/$!/exe ] || exit; sleep 0.1; done" > /dev/null
"""
SSH = """#!/bin/sh
# Ansible passes options, then the host and one command.
case "$1" in -*) shift $(($# - 2)) ;; esac
host=${1#root@}; shift
exec env -i "PATH=$PATH" "on-$host" "$*"
"""
SCP = """#!/bin/bash
[ "$1" = -r ] && keep=-r && shift
[[ $1 = -p* ]] && keep="--preserve=mode" && { [ "$1" = -pr ] && keep+=" -r"; shift; }
to=${!#}; to=${to#root@}
exec cp $keep "${@:1:$#-1}" "../${to%%:*}${to#*:}"
"""


def life_of_cluster() -> list[tuple[str, str, str]]:
    """The steps of both pages in the order in which a cluster meets them, and an added group."""
    page = list(steps("start/production"))
    renewal = list(steps("start/production#renew-the-certificates"))
    restore = list(steps("start/production#restore-the-cluster"))
    restart, *_ = steps("operating/hosts#restart-a-host")

    start = page[: -len(renewal + restore)]
    change = len(start) - len(list(steps("start/production#change-the-files-of-the-hosts")))
    admit = ["tidings setup apply cluster", "tidings setup finish cluster", "deploy"]
    return [
        *start[:change],
        restart,
        *start[change:],
        *steps("operating/hosts#add-a-host"),
        ("cluster/setup.toml", "cluster/setup.toml", GROUP),
        *(("", command, "") for command in admit),
        *renewal,
        *steps("operating/hosts#remove-a-host"),
        *restore,
    ]


def make_hosts(addresses: dict[str, str], program: Path, variables: str = "") -> dict[str, Host]:
    unit = (CHECKOUT / "packaging/tidings.service").read_text()
    environment = " ".join([variables, *re.findall(r"(?m)^Environment=(.*)$", unit)])
    unit += f"\nEnvironment={environment}\n"  # the last line of each name counts here
    lines = re.findall(r"(?m)^(\w+)=(.*)$", unit.replace("/usr/bin/tidings", str(program)))
    peers.add_script("systemctl", SYSTEMCTL.format(logs=LOGS, **dict(lines)))
    peers.add_script("ssh", SSH)
    peers.add_script("scp", SCP)

    hosts = {name: Host(name, address) for name, address in addresses.items()}
    for name, host in hosts.items():
        peers.add_script(f"on-{name}", f'#!/bin/sh\nexec {shlex.join(host.inside)} sh -c "$1"\n')
        Path(f"bin/on-{host.address}").symlink_to(f"on-{name}")
        host.run("mkdir var/log && mount --no-mtab --bind var/log /var/log")
    return hosts


def mount_program(name: str) -> Path:
    """The unit's user may have no access to the checkout. Only later hosts see the mount."""
    program = Path(name).resolve()
    program.touch()
    call(["mount", "--no-mtab", "--bind", TIDINGS, program])
    return program


def install(addresses: dict[str, str] = ADDRESSES) -> dict[str, Host]:
    hosts = make_hosts(addresses, mount_program("program"))
    for host in hosts.values():
        host.write("/etc/tidings/agent.toml", (CHECKOUT / "packaging/agent.toml").read_text())
        host.run(f"sh {CHECKOUT}/packaging/deb/postinst configure && systemctl restart tidings")
    return hosts


class Operator(Host):
    def __init__(self, page: str | None = None) -> None:
        super().__init__("operator", "10.0.0.100")
        self.write("/etc/hosts", "".join(f"{ip} {name}\n" for name, ip in ADDRESSES.items()), "a")
        self.steps = list(steps(page)) if page else life_of_cluster()
        self.before = "set -e"

    def type(self, command: str) -> str:
        return self.run(f"{self.before}\n{command}")

    def follow(self, until: str) -> str:
        """Goes on up to the command with these words, and returns its output."""
        while True:
            _, command, expected = self.steps.pop(0)
            if command == "cluster/setup.toml":
                self.write(command, f"\n{expected}", "a")
                continue

            printed = re.sub(ONLY_IF_SLOW, "", self.type(command))
            pattern = re.escape(expected or "…").replace("…", ".*")
            require(re.fullmatch(pattern, printed, re.DOTALL), f"`{command}` printed\n{printed}")
            if command.startswith((". ", "deploy()")):
                self.before += f"\n{command}"
            if until in command:
                return printed

    def fails(self, command: str, words: str) -> None:
        succeeded, printed = self.attempt(command)
        require(not succeeded and words in printed, f"`{command}` printed\n{printed}")

    def read(self, name: str) -> str:
        return (self.directory / "cluster" / name).read_text().strip()

    def status(self, host: str, request: str, token: str) -> int:
        method, path = request.split()
        curl = "curl -sS --cacert cluster/tls-ca.pem -o /dev/null -w '%{http_code}'"
        url = f"https://{host}:8501{path}"
        return int(self.run(f"{curl} -X {method} -H 'X-Consul-Token: {token}' {url}"))


def check_rights(me: Operator, host: Host, shop: str) -> None:
    for request, token, expected in [
        ("PUT /v1/kv/shop/price", shop, 200),
        ("PUT /v1/kv/other", shop, 403),
        ("GET /v1/kv/shop/price", "", 403),
        ("GET /v1/kv/shop/price", me.read("metrics.token"), 403),
        ("GET /v1/kv/shop/price", me.read("dns.token"), 403),
        ("GET /metrics", me.read("metrics.token"), 200),
        ("GET /v1/acl/tokens", me.read("operator.token"), 200),
        ("PUT /v1/acl/bootstrap", "", 403),
    ]:
        status = me.status(host.name, request, token)
        require(status == expected, f"{host}: {request} got {status}, not {expected}")
    require(host.ask("127.0.0.1:8500", "PUT", "/v1/kv/other")[0] == 403, "loopback is open")
    require(me.ask(f"{host.address}:8500", "GET", "/healthz")[0] == 0, "plain HTTP is reachable")
    found = host.run("dig +short @127.0.0.1 -p 8600 c.node.consul")
    require(found == ADDRESSES["c"], f"DNS on {host} answers {found!r}")
    audit = host.directory / "var/log/tidings/audit.log"
    wait(f"{audit} has the write", lambda: "/v1/kv/shop/price" in audit.read_text())
    secrets = [shop.encode(), me.read("operator.token").encode()]
    for file in [*host.directory.glob("**/tidings/**/*"), LOGS / f"agent-{host}.log"]:
        content = file.read_bytes() if file.is_file() else b""
        require(not any(it in content for it in secrets), f"{file} has a token")


def check_renewal(me: Operator) -> None:
    def expiries() -> dict[str, int]:
        members = json.loads(me.type("tidings certificates --json 2> /dev/null"))["members"]
        return {it["name"]: it["expires_ms"] for it in members}

    before, old = expiries(), me.read("hosts/a/tls.pem")
    me.follow("setup renew")
    me.follow("deploy")
    require(me.read("hosts/a/tls.pem") != old, "the TLS certificate is the same")
    for name, port in [*((it, 8501) for it in ADDRESSES), ("a", 6380)]:
        with network_of(me.pid):
            served = ssl.get_server_certificate((ADDRESSES[name], port), timeout=30)
        require(
            served.strip() == me.read(f"hosts/{name}/tls.pem"), f"{name}:{port} has the old one"
        )
    wait(
        "all sign with later certificates",
        lambda: all(expiries()[it] > before[it] for it in ADDRESSES),
    )


def lose_all_disks(me: Operator, shop: str) -> None:
    wipe = "systemctl stop; rm -r /var/lib/tidings"
    me.type(f"for host in a b c web-1; do ssh $host '{wipe}' & done; wait")
    me.type("for host in a b; do ssh $host systemctl start & done; wait")
    me.fails("tidings setup finish cluster", "was bootstrapped before")
    me.run("sed -i 's/founded = true/founded = false/' cluster/state.toml")
    me.fails("tidings setup finish cluster --timeout 0s", "not joined: c;")
    me.type("ssh c systemctl start")
    me.follow("setup finish")
    require(me.type("tidings store get session/7") == "ada", "the store is not restored")
    require(me.status("a", "PUT /v1/kv/shop/price", shop) == 200, "the token is not restored")
    me.type("""echo 'key "x" { policy = "read" }' | tidings acl policy update shop --rules -""")
    require("ACLs stay" in me.type("tidings restore monday --yes"), "there is no warning")
    require(me.status("a", "PUT /v1/kv/shop/price", shop) == 403, "a restore gives back a right")


def main() -> None:
    add_switches()
    peers.offer("dig", "valkey-cli")
    hosts, me = install(), Operator()
    began, count = time.monotonic(), len(me.steps)
    print(me.follow("setup finish"))
    require(count - len(me.steps) == 4, "the page takes more than four commands")
    print(f"four steps took {time.monotonic() - began:.0f} s")

    shop = me.follow("acl token create").split()[-1]
    mode = json.loads(me.type("tidings status --json"))["signatures"]["mode"]
    require(mode == "require", f"signatures are {mode}")
    redis = me.attempt("valkey-cli --tls --cacert cluster/tls-ca.pem -h a -p 6380 get session/7")
    require("NOAUTH" in redis[1], f"without a password, Redis answers {redis}")

    # As after an interruption just before the end, and with the authority offline.
    me.run("sed -i 's/founded = true/founded = false/' cluster/state.toml; mv cluster/authority .")
    me.run("tidings setup finish cluster && tidings setup finish cluster && mv authority cluster")
    me.run("cp -rp cluster stale && cat /proc/sys/kernel/random/uuid > stale/operator.token")
    me.fails("tidings setup finish stale", "if it was deleted")

    me.follow("deploy web-1")
    wait("the service file is loaded", lambda: ":8080" in me.attempt(SERVICES)[1], 0.5)
    for host in hosts.values():
        check_rights(me, host, shop)
    added = "tidings --http-addr https://web-1:8501"
    printed = me.type(f"{added} lock locks/report -- {added} store get session/7")
    require(printed == "ada", f"the added host answers {printed}")
    me.follow("deploy")
    check_renewal(me)
    me.follow("setup remove")
    me.follow("deploy")
    wait("web-1 is out", lambda: "web-1" in me.type("tidings members --status left"))
    lose_all_disks(me, shop)
    require(not me.steps, f"these steps have not run: {me.steps}")
    print("docs/start/production.md works as written")


if __name__ == "__main__":
    main()
