"""Follows docs/guides/ansible.md. With `faults`, it also repeats the plays and lets them fail."""

import sys
import uuid

from tests.harness import CHECKOUT, Host, add_switches, peers, require

from .playbook import Player, bare_hosts, changes, running_version

ADDRESSES = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3"}
Hosts = dict[str, Host]


def follow_page(me: Player, hosts: Hosts) -> None:
    # To keep this part cheap, the plays install and upgrade one host. The other part does all.
    for name in "ab":
        hosts[name].run("dpkg --install ../tidings.deb")

    me.follow(". cluster/env")
    require(changes(me.follow("deploy.yml")) == 0, "the second deployment changes something")
    me.type("tidings store put session/7 ada")

    me.type(f"{me.steps.pop(0)[1]} --limit b")
    require(versions(hosts) == ["1", "2", "1"], f"the hosts run {versions(hosts)}")

    old = me.read("redis.password")
    me.follow("rotate.yml")
    require(old in hosts["c"].run("cat /etc/tidings/redis-users"), "clients have had no time")

    require("rotation has ended" in me.follow("clients_ready"), "the rotation has not ended")
    for host in hosts.values():
        users = host.run("cat /etc/tidings/redis-users")
        require(old not in users and me.read("redis.password") in users, f"{host} has {users}")

    require(me.type("tidings store get session/7") == "ada", "the key is lost")
    require(not me.steps, f"these steps have not run: {me.steps}")


def versions(hosts: Hosts) -> list[str]:
    return [running_version(host) for host in hosts.values()]


def refuse_wrong_input(me: Player) -> None:
    before = me.state()
    me.run("cp cluster/setup.toml good && echo 'votr = true' >> cluster/setup.toml")
    me.fails("ansible-playbook deploy.yml", "votr")
    me.run("cp good cluster/setup.toml")

    me.fails("ansible-playbook rotate.yml -e what=keyring", "expected -e what=SECRETS")
    me.fails("ansible-playbook rotate.yml -e what=keyrnig -e id=x", "invalid value")
    me.fails("ansible-playbook upgrade.yml -e tidings_package=good", "not a Debian format")
    require(me.state() == before, "a refused play has changed something")


def change_service_files(me: Player, host: Host) -> None:
    """The host is the last one in setup.toml."""
    deploy = f"deploy.yml --limit {host}"
    folder = f"cluster/hosts/{host}/services"
    settings = 'settings = { services = "/etc/tidings/services", log_json = true }\n'
    me.write("cluster/setup.toml", settings, "a")
    me.write(f"{folder}/my wéb.json", '\ufeff{"service": {"name": "web", "tags": ["{{x}}"]}}\r\n')
    me.run(f"chmod -R go= {folder}")
    host.write("/etc/tidings/services/other.json", '{"service": {"name": "other"}}')
    host.agent_token = me.read("operator.token")

    before = me.state()
    require(changes(me.run(f"ansible-playbook {deploy} --check")) == 2, "--check misses a change")
    require(me.state() == before, "--check has changed something")

    pid = host.run("cat /run/tidings.pid")
    me.run(f"ansible-playbook {deploy} --skip-tags restart,finish")
    require(host.run("cat /run/tidings.pid") == pid, "the restart is not put off")
    me.play_twice(deploy)
    require(host.run("cat /run/tidings.pid") != pid, "the restart is forgotten")
    require(host.ask_agent("/v1/agent/services")["web"]["Tags"] == ["{{x}}"], "the tag has changed")

    me.write(f"{folder}/broken.json", "{")
    for _ in range(2):
        me.fails(f"ansible-playbook {deploy}", "broken.json")

    me.run(f"rm -r {folder}")
    me.play_twice(deploy)
    require(list(host.ask_agent("/v1/agent/services")) == ["other"], "the wrong files are deleted")


def lose_voter(me: Player, hosts: Hosts) -> None:
    rotate = "rotate.yml -e what=keyring -e id=2027 -e clients_ready=true"
    upgrade = "upgrade.yml -e tidings_package=tidings-new.deb"
    me.run("ssh c systemctl stop")

    me.fails(f"ansible-playbook {upgrade} -e tidings_wait=1s", "quorum")
    require([running_version(hosts[name]) for name in "ab"] == ["1"] * 2, "a voter has stopped")

    me.fails(f"ansible-playbook {rotate}", "c cannot be checked")
    me.play_twice(f"{rotate} -e skip=c")
    require(hosts["c"].run("cat /etc/tidings/keyring") != me.read("keyring"), "c is not skipped")
    me.play_twice("deploy.yml")

    # As after a run that has ended between the installation and the restart.
    hosts["a"].run("dpkg --force-confold --install ../tidings-new.deb")
    me.play_twice(upgrade)
    require(versions(hosts) == ["2"] * 3, f"the hosts run {versions(hosts)}")


def break_restarts(me: Player, hosts: Hosts) -> None:
    """The new audit log is a folder on every host, which only a restart shows."""
    me.run("cp cluster/setup.toml good")
    me.write("cluster/setup.toml", '[settings]\naudit_log = "/var/log/tidings"\n', "a")
    foreseen = me.run("ansible-playbook deploy.yml --check")
    require(changes(foreseen) > len(hosts), f"--check misses a host:\n{foreseen}")

    # With five voters, can-stop would allow a second failure too.
    for words in ["Restart the agent", "first repair a"]:
        me.fails("ansible-playbook deploy.yml --skip-tags can-stop", words)
        running = [
            name
            for name, host in hosts.items()
            if host.ask(host.agent_address, "GET", "/healthz")[0]
        ]
        require(running == ["b", "c"], f"these hosts run: {running}")

    me.run("cp good cluster/setup.toml && ansible-playbook deploy.yml")


def create_token(me: Player) -> None:
    page = (CHECKOUT / "docs/guides/ansible.md").read_text()
    me.write("token.yml", page.partition("```yaml\n")[2].partition("```")[0])
    me.run(f"ln -s {peers.folder('ansible')} collections")
    me.type("""echo 'key "x" { policy = "write" }' | tidings acl policy create shop --rules -""")

    secret = str(uuid.uuid4())
    me.write("vault.yml", f"shop_accessor: {uuid.uuid4()}\nshop_secret: {secret}\n")
    require(secret not in me.play_twice("token.yml -e @vault.yml"), "the secret is in the log")
    require(me.status("a", "PUT /v1/kv/x", secret) == 200, "the token does not work")


def main() -> None:
    add_switches()
    hosts = bare_hosts(ADDRESSES)
    me = Player()
    if sys.argv[1:] != ["faults"]:
        follow_page(me, hosts)
        print("docs/guides/ansible.md works as written")
        return

    me.follow("setup init")
    me.fails("ansible-playbook deploy.yml --limit a", "the package is not installed")
    # Under systemd, the package starts an agent of its own.
    me.run("ssh b 'dpkg --install ../tidings.deb && systemctl start tidings'")
    me.follow(". cluster/env")

    create_token(me)
    refuse_wrong_input(me)
    change_service_files(me, hosts["c"])
    break_restarts(me, hosts)
    lose_voter(me, hosts)
    print("the plays stop at each fault, and go on after it")


main()
