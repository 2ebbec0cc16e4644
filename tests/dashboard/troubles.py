"""Each failing check can be found from the headline, and each link leads to something."""

import re

from tests.harness import Agent

from .tab import Tab
from .user import ROW, User, follow, go_to


def test(user: User) -> None:
    a = user.agent("a")
    b = user.agent("b", join=a)
    tab = user.visit(a.http)
    a_check_of_a_member(user, tab, b)
    one_of_many_instances(tab, a)
    an_external_node(user, tab, a)
    awkward_names(tab, a)
    built_in_keyspaces(tab, a)
    tab.open("/#/members/nobody")
    tab.sees("This agent knows no member and no external node of this name.")
    tab.finish("status of 404 .*/(why/nobody|services/)")


def a_check_of_a_member(user: User, tab: Tab, member: Agent) -> None:
    member.put("/v1/agent/check/register", {"Name": "disk", "TTL": "1h"})
    member.put("/v1/agent/check/update/disk", {"Status": "critical", "Output": "99 % used"})
    tab.sees("All 2 members are alive, but 1 node has a check that does not pass.", within="h1")
    user.look(tab, "failing-node")
    tab.click("#verdict a", "Open the members")
    tab.sees("b alive, critical check", within=ROW)
    follow(tab, "b")
    tab.sees("disk critical 99 % used", within=ROW)
    user.run_commands(tab, ["check disk is critical: 99 % used"])
    user.look(tab, "node-check")
    member.put("/v1/agent/check/deregister/disk")


def one_of_many_instances(tab: Tab, agent: Agent) -> None:
    for number in range(25):
        check = {"TTL": "1h", "Status": "critical" if number == 24 else "passing"}
        service = {"Name": "web", "ID": f"web-{number}", "Check": check}
        agent.put("/v1/agent/service/register", service)
    tab.sees("alive, but 1 of 25 service instances has a check that does not pass.", within="h1")
    tab.click("#verdict a", "Open the services")
    tab.sees("24 of 25 passing", within=".state.warn")
    agent.put("/v1/agent/check/pass/service:web-24")
    tab.sees("and the service is healthy.", within="#verdict", without="Open")


def an_external_node(user: User, tab: Tab, agent: Agent) -> None:
    check = {"Name": "power", "Status": "warning", "Output": "on battery"}
    node = {"Node": "db-host", "Address": "db.test", "Service": {"Service": "db"}, "Check": check}
    agent.put("/v1/catalog/register", node)
    follow(tab, "db")
    follow(tab, "db-host")
    tab.sees("External node", "db.test", "power warning on battery", "db warning", within="main")
    user.run_commands(tab, ["check power is warning: on battery"])
    user.look(tab, "external-node")

    go_to(tab, "Members")
    tab.sees("db-host external, warning check db.test", within=ROW)
    user.look(tab, "external-nodes")
    go_to(tab, "Overview")
    tab.fill("#search", "DB-host")
    tab.sees("External nodes 1", "db-host", within="section")
    agent.put("/v1/catalog/register", node | {"Check": check | {"Status": "passing"}})


def awkward_names(tab: Tab, agent: Agent) -> None:
    for name in ["it's", "-dash"]:
        agent.put("/v1/agent/service/register", {"Name": name, "ID": "x", "Check": {"TTL": "1h"}})
        go_to(tab, "Overview")
        tab.sees(f"no healthy instance: {name}.", "Kind: service unavailable", within="#verdict")
        tab.require(not re.search("[a-z]_[a-z]", tab.text()), "the page has an internal word")
        tab.click("#verdict a", f"Open {name}")
        tab.sees(f"Services / {name}", "It is out because of", within="main")


def built_in_keyspaces(tab: Tab, agent: Agent) -> None:
    agent.put("/v1/tidings/flags/dark-mode", {"type": "bool", "value": True})
    agent.put("/v1/tidings/kv/other/key", "value")
    go_to(tab, "KV")
    tab.sees("other", within="main nav")
    tab.require(tab.texts("main nav a") == ["kv", "other"], "a built-in keyspace has a tab")
    for place, view, row in [
        ("key?keyspace=flags&key=dark-mode", "flags", "dark-mode"),
        ("keys?keyspace=external-services", "services", "db"),
    ]:
        tab.open(f"/#/{place}")
        tab.click("main a", f"Go to the {view}.")
        tab.sees(row, within=ROW)
