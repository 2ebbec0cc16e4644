"""Follows the production guide with one host under the real unit, and tries what it affects."""

import json
import re
import socket
import threading
import time

from tests.harness import CHECKOUT, require, steps, wait

from .guest import NEIGHBOUR, Guest, attempt_here

PRODUCTION = [command for _, command, _ in steps("start/production")]
DROP_INS = "/etc/systemd/system/tidings.service.d"
CHECKS = {
    "hungry": "[ -e /run/hungry ] && exec dd if=/dev/zero of=/dev/null bs=400M count=1; true",
    "slow": "sleep 3",
    "home": "/usr/lib/nagios/plugins/check_disk -w 10% -c 5% -p /home",
    "ping": f"ping -c1 {NEIGHBOUR}",
}
OTHER_NAME, OTHER_ADDRESS = "www.example.com", "10.0.0.77"
# Where a host can have its name server.
RESOLVERS = {
    "/etc/resolv.conf": f"nameserver {NEIGHBOUR}\n",
    "/etc/systemd/resolved.conf.d/own.conf": f"[Resolve]\nDNS={NEIGHBOUR}\n",
    "/etc/systemd/network/eth0.network.d/own.conf": f"[Network]\nDNS={NEIGHBOUR}\n",
}


def operate(command: str) -> str:
    succeeded, printed = attempt_here(
        f"set -e\n{PRODUCTION[1]}\n[ ! -e cluster/env ] || . cluster/env\n{command}"
    )
    require(succeeded, f"{command}\n{printed}")
    return printed


def file_of(page: str, name: str) -> tuple[str, str]:
    return next((path, text) for _, path, text in steps(page) if path.endswith(name))


def drop_in_for_ping() -> str:
    """The lines that the comments of the unit advise."""
    unit = (CHECKOUT / "packaging/tidings.service").read_text()
    advice = unit.split("for ping:")[1].split("\n# For ")[0]
    return "\n".join(["[Service]", *re.findall(r"\w+=.*", advice), ""])


def follow_guide(guest: Guest) -> None:
    init, _, deploy, finish, _, lock, put, *_ = PRODUCTION
    operate(init.partition(" b=")[0])
    operate(f"{deploy}; {finish}; {put}")

    guest.reboot()
    operate(f"{finish}; {lock}")
    require(operate("tidings store get session/7") == "ada", "the reboot has lost the key")
    print("the production guide works, also after a reboot")


def follow_refusal(guest: Guest, setting: str, line: str) -> None:
    """Deploys a path that the unit makes read-only, with the commands of the refusal."""
    operate(f"echo '{setting}' >> cluster/setup.toml; tidings setup apply cluster")
    printed = operate("deploy || true")
    require("nothing was changed" in printed and line in printed, printed)

    for command in re.findall("`(.*?)`", printed):
        guest.run(command)
    operate("deploy")


def try_other_disk(guest: Guest) -> None:
    operate("echo '[settings]' >> cluster/setup.toml")
    guest.run("install -d -o tidings /srv/tidings")
    follow_refusal(guest, 'data_dir = "/srv/tidings"', "ReadWritePaths=/srv/tidings")
    guest.run("systemctl stop tidings; mv -T /var/lib/tidings/cluster-production /srv/tidings")

    # The control: the user may write there, and only the unit forbids it.
    drop_in = f"{DROP_INS}/write-srv-tidings.conf"
    guest.run(f"mv {drop_in} /root/aside; systemctl daemon-reload; ! systemctl start tidings")
    guest.run("systemctl stop tidings; journalctl -u tidings | grep -q 'Read-only file system'")

    # A drop-in counts only once systemd has loaded it.
    guest.run(f"mv /root/aside {drop_in}")
    printed = operate("deploy || true")
    require("read-only" in printed and "the agent is stopped" in printed, printed)
    guest.run("systemctl daemon-reload; systemctl start tidings")

    follow_refusal(guest, 'audit_log = "/srv/audit 1%/audit.log"', "ReadWritePaths=")
    guest.run("systemctl restart tidings")
    operate(f"{PRODUCTION[3]}; tidings kv put audited yes")
    guest.wait_for("grep -q audited '/srv/audit 1%/audit.log'", 30)
    require(operate("tidings store get session/7") == "ada", "the move has lost the key")
    print("the data and the audit log move to another disk with the printed drop-ins")


def health(check: str) -> str:
    curl = 'curl -sSf --cacert $TIDINGS_CACERT -H "X-Consul-Token: $TIDINGS_TOKEN"'
    checks = json.loads(operate(f"{curl} $TIDINGS_HTTP_ADDR/v1/agent/checks"))
    return str(checks[f"service:{check}"]["Status"])


def expect(check: str, status: str) -> None:
    wait(f"{check} is {status}", lambda: health(check) == status, 1, 120)


def deploy_checks(guest: Guest) -> None:
    guest.write(f"{DROP_INS}/memory.conf", "[Service]\nMemoryMax=256M\n")
    guest.run("mount -t tmpfs -o size=1m tmpfs /home && ! head -c 2M /dev/zero > /home/full")
    guest.run("systemctl daemon-reload")

    def service(name: str, script: str) -> dict[str, object]:
        interval = "1s" if name == "slow" else "5s"
        return {
            "name": name,
            "check": {"args": ["/bin/sh", "-c", script], "interval": interval, "timeout": "60s"},
        }

    services = json.dumps({"services": [service(*check) for check in CHECKS.items()]})
    settings = 'scripts = true\nservices = "/etc/tidings/checks.json"'
    operate(
        f"echo '{services}' > cluster/hosts/a/checks.json; echo '{settings}' >> cluster/setup.toml"
    )
    operate("tidings setup apply cluster; deploy; ssh a systemctl restart tidings")


def try_checks(guest: Guest) -> None:
    for check in ["hungry", "slow"]:
        expect(check, "passing")
    require([health("home"), health("ping")] == ["critical"] * 2, "a check passes by mistake")

    process = guest.run("systemctl show --property MainPID tidings")
    guest.run("touch /run/hungry")
    expect("hungry", "critical")
    guest.run("rm /run/hungry; dmesg | grep -q 'Killed process.*(dd)'")
    expect("hungry", "passing")
    require(
        guest.run("systemctl show --property MainPID tidings") == process, "the agent was stopped"
    )

    guest.write(f"{DROP_INS}/ping.conf", drop_in_for_ping())
    guest.run("rm /home/full; systemctl daemon-reload; systemctl restart tidings")
    changes = guest.run("journalctl -u tidings -o cat | grep -c 'slow.*critical' || true")
    require(health("slow") == "passing", f"a restart makes a check critical ({changes} times)")
    for check in ["home", "ping"]:
        expect(check, "passing")
    print("script checks work under the unit")


def serve_other_names() -> None:
    """Knows one name, and denies all others, as the name server of a company would."""
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((NEIGHBOUR, 53))
    record = bytes.fromhex("c00c 0001 0001 00000000 0004") + socket.inet_aton(OTHER_ADDRESS)

    while True:
        query, client = server.recvfrom(2048)
        question = query[12 : query.index(0, 12) + 5]
        is_known = b"\x07example" in question
        answers = int(is_known and question[-3] == 1)
        header = bytes([0x81, 0x80 if is_known else 0x83, 0, 1, 0, answers, 0, 0, 0, 0])
        server.sendto(query[:2] + header + question + record * answers, client)


def try_dns(guest: Guest) -> None:
    threading.Thread(target=serve_other_names, daemon=True).start()
    guest.write(*file_of("guides/dns", "tidings-dns.service"))
    guest.run("rm -f /etc/resolv.conf; systemctl enable --now tidings-dns")

    for path, text in RESOLVERS.items():
        guest.write(path, text)
        guest.run("systemctl restart systemd-networkd systemd-resolved")
        for name, address in [("a.node.consul", "10.0.0.1"), (OTHER_NAME, OTHER_ADDRESS)] * 2:
            guest.wait_for(f"getent ahostsv4 {name} | grep -q {address}", 30)
        guest.run(f"rm {path}")
    print("the recipe for systemd-resolved works with each kind of name server")


def try_refused_start(guest: Guest) -> None:
    operate("""echo 'dns = "127.0.0.1:53"' >> cluster/setup.toml; tidings setup apply cluster""")
    guest.run("systemctl stop tidings")
    printed = operate("deploy || true")
    require("the old files are back" in printed, printed)

    guest.run("systemctl start tidings")
    errors = guest.run("journalctl -u tidings -p err -o cat")
    require("CapabilityBoundingSet" in errors and " INFO " not in errors, errors)
    require(" WARN " in guest.run("journalctl -u tidings -p warning -o cat"), "there is no warning")
    print("a refused start gets its old files back, and the journal has the reason")


def wait_for_enrolment(guest: Guest) -> None:
    """Nobody answers at the voter of this group, for longer than systemd would wait."""
    group = '[[groups]]\nname = "app"'
    operate(f"tidings setup init far a={NEIGHBOUR}; echo '{group}' >> far/setup.toml")
    operate("tidings setup apply far")
    guest.run("systemctl stop tidings; rm -r /etc/tidings/* /var/lib/tidings/*; hostname app-1")
    operate("tar -c -C far/groups/app . | ssh a 'tar -x --no-overwrite-dir -C /etc/tidings'")
    guest.run("chgrp -R tidings /etc/tidings")

    guest.run("systemctl start tidings")
    process = guest.run("systemctl show --property MainPID,StatusText tidings")
    require("enrol" in process, process)
    time.sleep(40)
    require(
        guest.run("systemctl show --property MainPID,StatusText tidings") == process,
        "it was killed",
    )
    print("a host waits for its enrolment")


def main() -> None:
    guest = Guest()
    guest.boot()
    follow_guide(guest)
    try_other_disk(guest)
    deploy_checks(guest)
    try_checks(guest)
    try_dns(guest)
    try_refused_start(guest)
    wait_for_enrolment(guest)


main()
