"""Follows docs/operating/team.md, and deploys wrong and stale files to a running cluster."""

import sys
from pathlib import Path

from tests.harness import Host, add_switches, peers, require, steps, wait

from .production import Operator, install
from .rivals import Rivals

ADDRESSES = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3"}
PAGE = list(steps("operating/team"))
GIT = "export HOME=$PWD GIT_{AUTHOR,COMMITTER}_{NAME,EMAIL}=test"
Hosts = dict[str, Host]


def commands(label: str) -> str:
    return "\n".join(command for block, command, _ in PAGE if block == label)


def deployed(hosts: Hosts) -> dict[Path, tuple[bytes, int]]:
    paths = [path for host in hosts.values() for path in host.directory.glob("etc/tidings/**/*")]
    return {path: (path.read_bytes(), path.stat().st_mode) for path in paths if path.is_file()}


def refuses(me: Operator, hosts: Hosts, command: str, words: str) -> None:
    before = deployed(hosts)
    me.fails(f"{me.before}\n{command}", words)
    require(deployed(hosts) == before, f"`{command}` has changed the files of a host")


def rotate(me: Operator, what: str) -> None:
    step = "tidings setup rotate cluster"
    me.type(f"{step} {what}; deploy; {step}; deploy; {step}")


def share_folder(me: Operator, hosts: Hosts) -> None:
    me.before += f"\n{GIT}\n{commands('functions')}"
    me.type(f"git init -q; {commands('once')}; pack; git commit -qm first; git clone -q . clone")
    tracked = me.run("git ls-files cluster").split()
    require(tracked == ["cluster/.gitignore", "cluster/setup.toml"], f"Git has {tracked}")

    refuses(me, hosts, "cd clone; tidings setup apply cluster", "lacks its secrets")
    refuses(me, hosts, "cd clone; deploy", "cluster/hosts")
    refuses(me, hosts, "cd clone; pack", "cluster/state.toml")
    me.type("cd clone; unpack; tidings setup apply cluster; deploy")
    me.type("unpack; test -e cluster/authority/authority.key")

    # As from a bucket, and without the repair by `setup`.
    before = deployed(hosts)
    me.type("cd clone; chmod -R a+rwx cluster; deploy")
    require(deployed(hosts) == before, "the hosts have taken the modes of the clone")


def forget_to_unpack(me: Operator, hosts: Hosts) -> None:
    me.write("cluster/setup.toml", '\n[redis_users]\nshop = "~shop:* +@all -@admin"\n', "a")
    me.type("tidings setup apply cluster; pack; git commit -qm shop; deploy a b")
    me.fails("tidings setup finish cluster", "run `deploy c`")
    me.type("deploy c; tidings setup finish cluster")

    me.type("cd clone; git checkout -q .; git pull -q")
    refuses(me, hosts, "cd clone; tidings setup apply cluster", "secrets that this folder lacks")

    # As if the new archive were lost. With the rescued password, no host needs `--force`.
    me.type(f"cd clone; {commands('behind')}; deploy")
    rescued = me.run("cat clone/cluster/redis-shop.password")
    require(rescued == me.read("redis-shop.password"), "the application has lost its password")

    me.run("sed -i '/^.redis_users/d; /^shop = /d' cluster/setup.toml")
    me.type("tidings setup apply cluster; pack; git commit -qm 'no shop'; deploy")
    me.type("cd clone; git checkout -q .; git pull -q; unpack; tidings setup apply cluster")


def deploy_stale_and_foreign_files(me: Operator, hosts: Hosts) -> None:
    retired = me.read("recovery.token")
    rotate(me, "recovery-token,redis-password")
    refuses(me, hosts, "cd clone; deploy", "a rotation or a revocation")
    require(me.status("a", "GET /v1/acl/tokens", retired) == 403, "the retired token works")

    me.type(
        "pack; git commit -qm rotated; cd clone; git checkout -q .; git pull -q; unpack; deploy"
    )

    me.run("mkdir other && tidings setup init other/cluster a=10.0.0.1 b=10.0.0.2 c=10.0.0.3")
    refuses(me, hosts, "cd other; deploy", "of another cluster")

    # As after an upgrade from 0.6.
    hosts["a"].run("rm /etc/tidings/history.txt")
    refuses(me, hosts, "cd other; deploy a", "of another cluster")
    refuses(me, hosts, "ssh a tidings setup install $PWD/cluster/hosts/b", "are for b at")
    me.type("deploy a")


def deploy_wrong_settings(me: Operator, hosts: Hosts) -> None:
    def choose(setting: str) -> None:
        me.run(
            f"cp good cluster/setup.toml; printf '[settings]\\n{setting}\\n' >> cluster/setup.toml"
        )
        me.type("tidings setup apply cluster")

    me.type("tidings setup add cluster gone=10.0.0.9; cp cluster/setup.toml good")
    choose('services = "/etc/tidings/services"')
    refuses(me, hosts, "deploy a b c", "/etc/tidings/services")

    choose('audit_log = "/var/log/tidngs/audit.log"')
    refuses(me, hosts, "deploy a", "cannot create it")
    me.run("cp -a cluster/hosts/a emptied; : > emptied/agent.toml")
    refuses(me, hosts, "ssh a tidings setup install $PWD/emptied", "lacks the settings")

    # Only the running agent knows that this would shut its peers out.
    choose('gossip_allow = ["10.9.0.0/16"]')
    refuses(me, hosts, "deploy a", "the old files are back")
    me.type("tidings can-stop a --wait --timeout 30s")

    me.type("tidings setup remove cluster gone")
    me.fails(f"{me.before}\ndeploy a", "the old files are back")
    hosts["a"].run(
        "cd /etc/tidings; grep -q revocation authorities.txt && ! grep -q 10.9 agent.toml"
    )
    refuses(me, hosts, "cd clone; deploy a", "a rotation or a revocation")

    # Only a start finds that the log is a folder.
    me.run("sed '/^.settings.$/,$d' cluster/setup.toml > good")
    choose('audit_log = "/var/log/tidings"')
    hosts["c"].run("systemctl stop tidings")
    me.fails(f"{me.before}\ndeploy c", "does not start")
    hosts["c"].run("systemctl start tidings")

    choose("")
    me.type("deploy")


def rename_host(me: Operator, host: Host) -> None:
    me.type("tidings setup add cluster old=10.0.0.4")
    send = f"ssh {host} tidings setup install $PWD/cluster/hosts"
    me.type(f"{send}/old")

    me.run('sed -i \'s/"old"/"new"/\' cluster/setup.toml')
    me.type(f"tidings setup remove cluster old; {send}/new; deploy a b c")
    wait("it joins", lambda: "new" in me.type("tidings members --status alive"), 0.5)

    host.run("systemctl stop tidings")
    me.type("tidings setup remove cluster new --wiped --force; deploy")


def lose_folder(me: Operator) -> None:
    rules = """echo 'key "x" { policy = "write" }'"""
    me.type(f"{rules} | tidings acl policy create shop --rules -; tidings store put kept yes")
    token = me.type("tidings acl token create --policy shop").split()[-1]

    me.run("git clean -fdXq cluster")
    me.before = me.before.replace(". cluster/env", "")
    me.type(commands("lost"))
    require(me.status("a", "PUT /v1/kv/x", token) == 200, "the program's token is lost")
    require(me.type(". cluster/env; tidings store get kept") == "yes", "the key is lost")


def main(seed: int = 1, count: int = 100) -> None:
    add_switches()
    peers.offer("age", "age-keygen")
    hosts = install(ADDRESSES | {"web-1": "10.0.0.4"})
    spare = hosts.pop("web-1")
    me = Operator()
    me.follow(". cluster/env")

    share_folder(me, hosts)
    forget_to_unpack(me, hosts)
    deploy_stale_and_foreign_files(me, hosts)
    deploy_wrong_settings(me, hosts)
    rename_host(me, spare)
    lose_folder(me)
    print("docs/operating/team.md works as written")

    me.write("cluster/setup.toml", '[settings.tags]\nteam = "first"\n[redis_users]\n', "a")
    Rivals(me, hosts, seed).run(count)


main(*map(int, sys.argv[1:]))
