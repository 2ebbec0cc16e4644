"""The page loads without a token, sends one only as a header, and has no more than its rights."""

import json

from tests.harness import Agent, request

from .tab import Tab
from .user import READ_TOKEN, WRITE_TOKEN, User, create, sign_in, write_tokens

HEADERS = {"X-Consul-Token": WRITE_TOKEN}
REFUSAL = "Nothing was changed: …token…Enter another one with “Change token”."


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
    tab.finish("status of 403", "status of 404 .*/kv/new")


def change_keys(user: User, tab: Tab, agent: Agent) -> None:
    def stored(key: str) -> tuple[int, str]:
        status, text = request(agent.http, "GET", f"/v1/kv/{key}?raw", None, HEADERS)
        return status, text

    tab.open("/#/key?keyspace=kv")
    create(tab, "new", "typed")
    tab.sees(REFUSAL, within="[role=alert]")
    tab.require([tab.value("#name"), tab.value("#value")] == ["new", "typed"], "the text is lost")
    tab.require(stored("new")[0] == 404, "a read token has created a key")
    tab.back()
    tab.click("button", "Delete")
    tab.click("button", "Delete it")
    tab.sees(REFUSAL, within="[role=alert]")
    tab.fill("#value", "edited")
    tab.sees(without="Nothing was changed")
    tab.click("button", "Save")
    tab.sees(REFUSAL, within="[role=alert]")
    user.look(tab, "refused")
    tab.require(stored("motto") == (200, "secret"), "a read token has changed a key")
    # The text also outlasts a wrong token, which hides the view.
    tab.click("button", "Change token")
    sign_in(tab, "unknown")
    tab.sees("unknown token", within="#refusal")
    sign_in(tab, WRITE_TOKEN)
    tab.sees("One member is alive.", within="h1")
    tab.require(tab.value("#value") == "edited", "the text is lost")
    tab.click("button", "Save")
    tab.sees("Saved.")
    tab.require(stored("motto") == (200, "edited"), "a write token has not changed the key")
