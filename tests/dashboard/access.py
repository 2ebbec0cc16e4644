"""The page loads without a token, sends one only as a header, and has no more than its rights."""

import json

from tests.harness import Agent, request

from .acls import change_token
from .editing import holds
from .tab import Tab
from .user import READ_TOKEN, WRITE_TOKEN, User, go_to, sign_in, write_tokens

HEADERS = {"X-Consul-Token": WRITE_TOKEN}


def test(user: User) -> None:
    write_tokens(user.directory / "tokens")
    agent = user.agent("guarded", "--http-tokens", str(user.directory / "tokens"))
    request(agent.http, "PUT", "/v1/kv/motto", "secret", HEADERS)
    tab = user.visit(agent.http, "/#/key?keyspace=kv&key=motto")
    tab.sees("This agent needs a token.", without="guarded")
    tab.require("guarded" not in request(agent.http, "GET", "/")[1], "the page has data")
    user.look(tab, "token")
    for token, refusal in [("unknown", "unknown token"), ("schlüssel", "only English letters")]:
        sign_in(tab, token)
        tab.sees(refusal, within="#refusal")
    tab.type("")
    tab.tab_to("#token")
    tab.type(f"{READ_TOKEN}\n")
    tab.sees("One member is alive.", within="h1")
    tab.reload()
    tab.until("the token survives a reload", lambda: tab.value("#value") == "secret")
    change_keys(user, tab, agent)
    tab.click("button", "Change token")
    tab.click("button", "Forget token")
    tab.sees("This agent needs a token.", without="motto")
    for token in [READ_TOKEN, WRITE_TOKEN]:
        sent = tab.requests()
        tab.require(any(token in json.dumps(it["headers"]) for it in sent), "no header has a token")
        tab.require(not any(token in it["url"] for it in sent), "a URL has a token")
    tab.finish("status of 403")


def change_keys(user: User, tab: Tab, agent: Agent) -> None:
    def stored(key: str) -> tuple[int, str]:
        status, text = request(agent.http, "GET", f"/v1/kv/{key}?raw", None, HEADERS)
        return status, text

    tab.sees("You may read this key, but not change it.")
    tab.require(not tab.texts("form button, textarea:read-write"), "a read token may edit")
    user.look(tab, "read-only")
    go_to(tab, "KV")
    tab.sees("motto", "You may not write here.", within="section", without="New key")
    tab.back()

    change_token(tab, WRITE_TOKEN)
    tab.sees("Save", within="form button")
    tab.fill("#value", "edited")
    change_token(tab, READ_TOKEN)
    tab.sees("Discard", "You may read this key", within="form", without="Save")
    # The text also outlasts a wrong token, which hides the view.
    tab.click("button", "Change token")
    sign_in(tab, "unknown")
    tab.sees("unknown token", within="#refusal")
    sign_in(tab, WRITE_TOKEN)
    tab.sees("One member is alive.", within="h1")
    holds(tab, "edited")
    tab.click("button", "Save")
    tab.sees("Saved.")
    tab.require(stored("motto") == (200, "edited"), "a write token has not changed the key")

    # The next token may not have had the right to read the replaced text.
    request(agent.http, "PUT", "/v1/kv/motto", "replaced", HEADERS)
    tab.sees("The key no longer has the text that you saved.")
    change_token(tab, READ_TOKEN)
    change_token(tab, WRITE_TOKEN)
    holds(tab, "replaced")
    tab.sees("Save", without="Bring my text back")
