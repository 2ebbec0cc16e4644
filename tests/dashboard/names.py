"""Markup and control characters stay text in every view. Any name works in URLs and commands."""

import json
import re
import shlex
import urllib.parse

from tests.harness import Agent, request, wait_long

from .tab import Tab
from .user import ROW, User, follow, go_to

HTML = "<img src=x onerror=window.broken=1><b>bold</b>"
SHELL = "'\"$(touch broken)`touch broken`"
URL = "a/../b c?d=1&e#f%2F%+"
CONTROL = "x\x1b[31m\n\u202ey"
# Everything at once, with a word that is too long for a phone.
WILD = f"-{HTML}{SHELL}{URL}{CONTROL}{'w' * 12}"
NODE = f"{HTML}{SHELL}{URL}\u202e{'w' * 20}"  # the settings refuse other control characters
KEYSPACE = f"-<b>k</b>'{URL}{CONTROL}"
NAMES = "main .title, main .row > .name"
UNSEEN = re.compile("[\x00-\x1f\x7f\u202e]")


def shown(text: str) -> str:
    return UNSEEN.sub(lambda found: f"\\u{{{ord(found[0]):x}}}", text)


def quoted(text: str) -> str:
    return urllib.parse.quote(text, safe="")


def test(user: User) -> None:
    agent = user.agent(NODE, "--voter", "--strong", "locks/")
    fill(user, agent)
    tab = user.visit(agent.http)
    tab.sees(shown(NODE), within=".top")
    tab.sees(shown(WILD), within="tbody")
    inspect(user, tab, "overview")
    tab.sees(HTML, SHELL, "Run tidings why --service NAME", within="#verdict")
    tab.click("tbody th a", shown(WILD))
    tab.sees(f"in zone {shown(WILD)}", f"{shown(WILD)}={shown(WILD)}")
    inspect(user, tab, "members", "bold")
    follow(tab, shown(NODE))
    tab.sees("tags", f"{shown(WILD)}={shown(WILD)}", within="dl")
    inspect(user, tab, "node", "bold")
    follow(tab, shown(WILD))
    tab.sees(f"It is out because of the check “{shown(WILD)}”.")
    tab.sees(HTML, "x\\u{1b}[31m \\u{202e}y", within="pre")
    tab.sees(f"Meta: owner={shown(WILD)}")
    inspect(user, tab, "service", "bold")
    for view in ["Services", "Flags", "Locks"]:
        go_to(tab, view)
        tab.fill("#search", URL)
        tab.until("the search is in the URL", lambda: "search=" in tab.url())
        tab.sees(shown(WILD), within=f"{ROW} .name")
        inspect(user, tab, view.lower(), "bold")
    follow(tab, shown(f"locks/{WILD}"))
    tab.sees(f"locked by {shown(NODE)}, with the session {shown(WILD)}")
    inspect(user, tab, "lock", "bold")
    keys(user, tab, agent)
    dots(user, tab, agent)
    tab.require(not (user.directory / "broken").exists(), "a name has run as a command")
    tab.require(not tab.events("Page.javascriptDialogOpening"), "a name has run as a script")
    tab.finish("status of 404 .*/(kv|trace)")


def fill(user: User, agent: Agent) -> None:
    init = f"tidings consensus init {shlex.quote(NODE)} --http-addr {agent.http}"
    wait_long(init, lambda: user.shell(init)[0])
    agent.put("/v1/tidings/tags", {"zone": WILD, WILD: WILD})
    check = {"CheckID": "check", "Name": WILD, "TTL": "1h"}
    service = {"Name": WILD, "Tags": [WILD], "Check": check}
    agent.put("/v1/agent/service/register", service | {"Meta": {"owner": WILD}})
    for status in ["passing", "critical"]:
        agent.put("/v1/agent/check/update/check", {"Status": status, "Output": WILD})
    flag = f"/v1/tidings/flags/{quoted(WILD)}"
    agent.put(flag, {"type": "text", "value": WILD})
    agent.put(f"{flag}/stage", {"value": HTML, "percent": 50, "zone": WILD})
    agent.put(f"{flag}/alarm", {"reason": WILD})
    session = json.loads(request(agent.http, "PUT", "/v1/session/create", {"Name": WILD})[1])["ID"]
    agent.put(f"/v1/kv/locks%2F{quoted(WILD)}?acquire={session}", WILD.encode())
    agent.put(f"/v1/tidings/kv/{quoted(KEYSPACE)}/{quoted(WILD)}", WILD.encode())


def inspect(user: User, tab: Tab, view: str, *prints: str) -> None:
    """Also after a reload, which has only the URL."""
    tab.sees(without="Loading…")
    titles = tab.texts(NAMES)
    tab.reload()
    tab.until(f"a reload shows {titles}", lambda: tab.texts(NAMES) == titles)
    user.look(tab, f"names-{view}")
    text = tab.ask("document.title + document.body.textContent")
    tab.require(not re.search("[\x1b\u202e]", text), "the page has control characters")
    user.run_commands(tab, prints)


def keys(user: User, tab: Tab, agent: Agent) -> None:
    go_to(tab, "KV")
    tab.click("main nav a", shown(KEYSPACE))
    *folders, name = re.findall("[^/]*/|[^/]+", WILD)
    for folder in folders:
        follow(tab, shown(folder))
    tab.sees(shown(name), HTML, within=ROW)
    inspect(user, tab, "keys", "bold")
    follow(tab, shown(name))
    tab.sees("Every member has the last write.")
    inspect(user, tab, "key", "bold")
    tab.require(tab.value("#value") == WILD, "the editor has another value")
    tab.fill("#value", "edited")
    tab.click("button", "Save")
    tab.sees("Saved.")
    stored = agent.get(f"/v1/tidings/kv/{quoted(KEYSPACE)}/{quoted(WILD)}?raw")
    tab.require(stored == (200, "edited"), f"the key is {stored}")


def dots(user: User, tab: Tab, agent: Agent) -> None:
    """A browser removes these names from the path of a request, however they are encoded."""
    for name in [".", ".."]:
        agent.put(f"/v1/tidings/kv/kv/{name}", f"value of {name}")
        agent.put("/v1/agent/service/register", {"Name": name})
    for name in [".", ".."]:
        go_to(tab, "KV")
        follow(tab, name)
        tab.sees("Spread of the last write", "has it", within="section")
        tab.require(tab.value("#value") == f"value of {name}", "the editor has another value")
        tab.click("button", "Delete")
        tab.click("button", "Delete it")
        tab.sees("Deleted.")
        tab.require(agent.get(f"/v1/tidings/kv/kv/{name}")[0] == 404, "the key was not deleted")
        go_to(tab, "Services")
        follow(tab, name)
        tab.sees("Browsers cannot ask for this name.")
        user.run_commands(tab, ["is passing"])
    user.agent("..", join=agent)
    go_to(tab, "Members")
    follow(tab, "..")
    tab.sees("Browsers cannot ask for this name.")
    user.run_commands(tab, ["alive"])
