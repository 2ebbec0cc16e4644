"""Keys are created, edited and deleted, and no value is damaged or overwritten unseen."""

import base64
import json

from tests.harness import Agent, request, wait_long

from .tab import CONTROL, Tab
from .user import ROW, User, create, follow, go_to

TEXT = "grüße\n<b>two</b> lines "


def test(user: User) -> None:
    agent = user.agent("editor", "--voter", "--strong", "strong/")
    init = f"tidings consensus init editor --http-addr {agent.http}"
    wait_long(init, lambda: user.shell(init)[0])
    tab = user.visit(agent.http)
    go_to(tab, "KV")
    with_a_mouse(user, tab, agent, "app/greeting")
    with_a_mouse(user, tab, agent, "strong/greeting")
    with_a_keyboard(tab, agent)
    other_values(tab, agent)
    a_key_that_is_gone(tab, agent)
    many_keys(tab, agent)
    tab.finish("status of 404 .*/(kv|trace)/", "status of 409 .*version=")


def stored(agent: Agent, key: str) -> bytes | None:
    status, text = agent.get(f"/v1/kv/{key}")
    return None if status == 404 else base64.b64decode(json.loads(text)[0]["Value"] or "")


def holds(tab: Tab, value: str) -> None:
    tab.until(f"the editor holds {value!r}", lambda: tab.value("#value") == value)


def with_a_mouse(user: User, tab: Tab, agent: Agent, key: str) -> None:
    tab.click("main a", "New key")
    create(tab, key, TEXT)
    tab.sees("Value", "size", within="section")
    holds(tab, TEXT)
    tab.require(stored(agent, key) == TEXT.encode(), "the new key has another value")
    go_to(tab, "KV")
    tab.click("main a", "New key")
    create(tab, key, "again")
    tab.sees("Nothing was changed: This key exists already.")
    user.look(tab, "new-key")
    go_to(tab, "KV")
    for name in key.replace("/", "/ ").split():
        follow(tab, name)
    holds(tab, TEXT)
    tab.fill("#value", "mine")
    agent.put(f"/v1/kv/{key}", "theirs")
    tab.sees("Somebody has changed this key since you began to edit it.")
    tab.click("button", "Save")
    tab.sees("Nothing was changed")
    tab.click("button", "Discard")
    tab.sees(within="main", without="Nothing was changed")
    tab.fill("#value", "mine")
    agent.put(f"/v1/kv/{key}", "others")
    tab.sees("Somebody has changed this key since you began to edit it.")
    tab.require(tab.value("#value") == "mine", "another write has replaced the typed text")
    tab.click("button", "Overwrite")
    tab.sees("Saved.")
    tab.require(stored(agent, key) == b"mine", "the edit is not stored")
    tab.click("button", "Delete")
    tab.click("button", "Keep it")
    tab.fill("#value", "discarded")
    tab.click("button", "Discard")
    holds(tab, "mine")
    tab.require(stored(agent, key) == b"mine", "the key was not kept")
    tab.click("button", "Delete")
    tab.click("button", "Delete it")
    tab.sees("Deleted.", "This key does not exist.")
    tab.require(stored(agent, key) is None, "the key was not deleted")
    go_to(tab, "KV")
    tab.sees("There are no keys here.")


def with_a_keyboard(tab: Tab, agent: Agent) -> None:
    tab.reload()
    tab.activate("main a", "New key")
    tab.until("the name has the focus", lambda: tab.helper("isFocused", "#name", None))
    tab.type("typed")
    tab.tab_to("#value")
    tab.type("a/b")  # elsewhere, a slash goes to the search
    tab.activate("button", "Create")
    tab.sees("Value", "size", within="section")
    holds(tab, "a/b")
    tab.tab_to("#value")
    tab.type("second")
    tab.activate("button", "Save")
    tab.sees("Saved.")
    tab.activate("button", "Delete")
    tab.sees("Delete the key typed on all members of the cluster tidings?", within="dialog")
    tab.press("Escape")
    tab.until(
        "Escape closes the question", lambda: not tab.ask("!!document.querySelector('dialog')")
    )
    tab.require(stored(agent, "typed") == b"second", "the key was not saved and kept")
    tab.activate("button", "Delete")
    tab.activate("button", "Delete it")
    tab.sees("Deleted.")
    tab.require(stored(agent, "typed") is None, "the key was not deleted")


def other_values(tab: Tab, agent: Agent) -> None:
    flags = 2**64 - 1
    agent.put(f"/v1/kv/windows?flags={flags}", "\ufeffa\r\nb\r\n".encode())
    tab.open("/#/key?keyspace=kv&key=windows")
    holds(tab, "\ufeffa\nb\n")
    tab.click("#value")
    tab.press("End", CONTROL)
    tab.press("c")
    tab.click("button", "Save")
    tab.sees("Saved.")
    tab.require(
        stored(agent, "windows") == "\ufeffa\r\nb\r\nc".encode(), "other bytes have changed"
    )
    tab.require(str(flags) in agent.get("/v1/kv/windows")[1], "the flags have changed")
    agent.put("/v1/kv/binary%FF", b"\xff\x00\x01")
    go_to(tab, "KV")
    follow(tab, "binary\ufffd")
    tab.sees("ff 00 01", "This value is not plain text.", without="Save")
    tab.click("button", "Delete")
    tab.click("button", "Delete it")
    tab.sees("Deleted.")
    tab.require(stored(agent, "binary%FF") is None, "the key was not deleted")


def a_key_that_is_gone(tab: Tab, agent: Agent) -> None:
    path = "/v1/tidings/kv/kv/brief"
    agent.put(f"{path}?flags=42&ttl=1h", "old")
    tab.open("/#/key?keyspace=kv&key=brief")
    holds(tab, "old")
    tab.fill("#value", "new")
    request(agent.http, "DELETE", path)
    tab.sees("This key has expired or was deleted since you began to edit it.")
    tab.click("button", "Overwrite")
    tab.sees("Saved.")
    entry = json.loads(agent.get(path)[1])[0]
    kept = (entry["Flags"], entry.get("LifetimeMs")) == (42, 3_600_000)
    tab.require(kept, "the key has lost its flags or its lifetime")


def many_keys(tab: Tab, agent: Agent) -> None:
    names = [f"{n:02} +&" for n in range(60)]
    for n in range(60):
        agent.put(f"/v1/kv/many/{n:02}%20%2B&", "")
    tab.open("/#/keys?keyspace=kv&prefix=many/")
    tab.until("the first page", lambda: tab.texts(f"{ROW} .name") == names[:50])
    tab.click("main a", "Next")
    tab.reload()
    tab.until("the second page", lambda: tab.texts(f"{ROW} .name") == names[50:])
    tab.fill("#search", "07 +")
    tab.until("a search begins at the first page", lambda: tab.texts(f"{ROW} .name") == [names[7]])
