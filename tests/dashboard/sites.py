"""The menu of sites appears with the first gateway, and no view mixes two sites."""

import urllib.parse

from tests.harness import Agent, free_port, wait_long

from .tab import Tab
from .user import MARKUP, ROW, User, follow, go_to

WITH_ACLS = "--acl-default-policy=allow"


def test(user: User) -> None:
    seed, own = (f"127.0.0.1:{free_port()}" for _ in range(2))
    settings = user.directory / "west.toml"
    settings.write_text('wan_access = "read"\n')
    west = user.agent("wg", "--datacenter=west", f"--wan={seed}", f"--config={settings}")
    # With a ring and ACLs, all tabs have to fit.
    member = user.agent("e", "--datacenter=east", "--voter", "--store", WITH_ACLS)
    wait_long("the Raft log begins", lambda: member.attempt("consensus init e").returncode == 0)
    wait_long("the ring begins", lambda: member.attempt("ring commit --copies 1").returncode == 0)
    user.variables = {"TIDINGS_TOKEN": ""}
    fill(member, "home")
    fill(west, "abroad")
    tab = user.visit(member.http)
    tab.sees("Store", "ACLs", without="Site", within=".top")

    flags = ["--datacenter=east", f"--wan={own}", f"--wan-join={seed}", WITH_ACLS]
    user.agent("eg", *flags, join=member)
    tab.sees("Site east", within=".top")
    choose(tab, "All sites and gateways")
    tab.sees("2 of 2 sites answered: 3 members alive.", "round trip", f"wg.west at {seed}")
    user.run_commands(tab)
    user.look(tab, "sites")
    go_to(tab, "Overview")
    tab.sees("Raft log", "Store", "Sites 2 of 2 answered", within="#tiles")
    user.look(tab, "tiles")

    read_the_other_site(user, tab, west)
    west.kill()
    go_to(tab, "KV")
    choose(tab, "east (this agent)")
    tab.sees("home", within=ROW)
    choose(tab, "All sites and gateways")
    tab.sees("1 of 2 sites answered", "west unreachable", "Why:", without="round trip")
    tab.require(tab.texts(f"{ROW} .name") == ["west", "east"], "west is not the first")
    user.look(tab, "site-down")
    tab.fill("#search", "EG.")
    tab.until("the search finds a gateway", lambda: tab.texts(f"{ROW} .name") == ["east"])

    choose(tab, "west")
    tab.sees("No path to datacenter", within="main", without="home")
    tab.finish("status of 500 .*dc=west")


def fill(agent: Agent, word: str) -> None:
    """Both sites have one key in common, with different values."""
    agent.put("/v1/agent/service/register", {"Name": word, "Port": 80, "Tags": [MARKUP]})
    for key in [word, f"app/{MARKUP}"]:
        agent.put(f"/v1/kv/{urllib.parse.quote(key)}", word)


def choose(tab: Tab, entry: str) -> None:
    tab.click("#sites summary")
    tab.click("#sites a", entry)


def read_the_other_site(user: User, tab: Tab, west: Agent) -> None:
    def look(name: str, *texts: str) -> None:
        tab.sees("Site west", *texts, without="home")
        tab.require(not tab.texts("main button, .level"), "a change or a verdict is offered")
        user.look(tab, f"remote-{name}")

    choose(tab, "west")
    tab.click("#sites summary")
    look("services", "Services in west", "abroad", "east (this agent)")
    tab.press("Escape")
    user.run_commands(tab, omits="home")
    before = len(tab.requests())

    follow(tab, "abroad")
    look("service", "wg passing", MARKUP)
    user.run_commands(tab)
    west.put("/v1/agent/service/maintenance/abroad?enable=true")
    go_to(tab, "Members")
    look("members", "wg maintenance")

    go_to(tab, "KV")
    look("keys", "app/ folder")
    follow(tab, "app/")
    follow(tab, f"app/{MARKUP}")
    look("key", "Value in west", "abroad")
    user.run_commands(tab, ["abroad"])
    tab.open("/#/tokens?site=west")
    tab.sees("Only the agents of west can show this view.")

    urls = [sent["url"] for sent in tab.requests()[before:] if "/v1/" in sent["url"]]
    local = [url for url in urls if not url.endswith(("dc=west", "/overview", "/datacenters"))]
    tab.require(not local, f"these ask the agent's own site: {local}")
