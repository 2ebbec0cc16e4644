"""Tokens, roles and policies are created, listed and deleted, and a secret appears only once."""

import json

from tests.harness import Agent, request

from .tab import Tab
from .user import MARKUP, ROW, WRITE_TOKEN, User, go_to, sign_in

RULES = 'acl = "read"\nkey_prefix "<b>ü/*" { policy = "deny" }'
NEEDS = "An instance shows only with read on both its service and its node."


def test(user: User) -> None:
    tokens = user.directory / "tokens"
    tokens.touch(0o600)
    tokens.write_text(f"management {WRITE_TOKEN}\n")
    agent = user.agent("guarded", f"--http-tokens={tokens}", "--acl-default-policy=deny")
    tab = user.visit(agent.http, token=WRITE_TOKEN)
    go_to(tab, "ACLs")
    tab.sees("built in", within=ROW, without="Delete")

    create_policy_and_role(user, tab)
    secret = create_token(user, tab)
    as_a_reader(user, tab, secret)
    delete_all(user, tab, agent, secret)
    without_a_description(user, tab)
    as_a_stranger(user, tab, agent)

    urls = [tab.call("Page.getNavigationHistory"), [sent["url"] for sent in tab.requests()]]
    tab.require(secret not in json.dumps(urls), "a URL has the secret")
    tab.finish("status of 403", "status of 400 .*/acl/policy")


def create_policy_and_role(user: User, tab: Tab) -> None:
    tab.click("main nav a", "Policies")
    tab.click("button", "New policy")
    tab.fill("#Name", "audit")
    tab.fill("#Rules", "typo = 1")
    tab.click("button", "Create")
    tab.sees("Nothing was changed", "typo", within="[role=alert]")
    user.look(tab, "new-policy")

    tab.fill("#Rules", RULES)
    tab.click("button", "Create")
    tab.sees("Created the policy “audit”.", "Warning: …*")
    tab.sees("audit", within=ROW)
    tab.click("summary", "Rules")
    tab.sees(RULES.replace("\n", " "), within="pre")
    user.run_commands(tab)
    user.look(tab, "policies")

    tab.click("main nav a", "Roles")
    tab.click("button", "New role")
    tab.fill("#Name", "auditors")
    tab.click("label", "audit")
    tab.click("button", "Create")
    tab.sees("auditors", "policy audit", within=ROW)
    user.run_commands(tab)


def create_token(user: User, tab: Tab) -> str:
    tab.click("main nav a", "Tokens")
    tab.click("button", "New token")
    tab.fill("#Description", MARKUP)
    tab.click("label", "auditors")
    tab.fill("#ExpirationTTL", "8h")
    user.look(tab, "new-token")

    tab.click("button", "Create")
    tab.sees(MARKUP, "role auditors", "expires in 8 h", within=ROW)
    secret: str = tab.until("the secret appears", lambda: tab.text("#secret"))
    stored = tab.ask("JSON.stringify([sessionStorage, localStorage, document.title])")
    tab.require(secret not in stored, "the browser keeps the secret")
    user.run_commands(tab, omits=secret)
    user.look(tab, "secret")

    tab.fill("#search", secret)
    tab.sees("Nothing matches")
    tab.fill("#search", "AUDITORS")
    tab.sees("role auditors", without="Anonymous")
    return secret


def as_a_reader(user: User, tab: Tab, secret: str) -> None:
    change_token(tab, secret)
    tab.sees(f"{MARKUP} your token", "Changes need acl write.", without=secret)
    tab.require(not tab.texts("main button"), "a reader is offered a change")
    tab.require(not tab.says("Created the"), "the outcome of another token has stayed")
    user.look(tab, "read-tokens")

    go_to(tab, "Members")
    tab.sees("your token may not read", within="main", without="There is no")


def delete_all(user: User, tab: Tab, agent: Agent, secret: str) -> None:
    def status() -> int:
        headers = {"X-Consul-Token": secret}
        return int(request(agent.http, "GET", "/v1/acl/token/self", None, headers)[0])

    def delete(view: str, name: str) -> None:
        tab.click("main nav a", view)
        tab.sees(view, within="h2")
        tab.click("button", "Delete")
        tab.click("button", "Delete it")
        tab.sees(f"Deleted the … “{name}”.")
        tab.until(f"{name} is gone", lambda: name not in tab.texts(f"{ROW} .name"))

    change_token(tab, WRITE_TOKEN)
    go_to(tab, "ACLs")
    tab.click("button", "Delete")
    tab.click("button", "Keep it")
    delete("Policies", "audit")
    delete("Roles", "auditors")
    tab.sees("There are no roles.")
    tab.require(status() == 200, "a token was deleted without consent")

    change_token(tab, secret)
    tab.sees("Permission denied", within="main", without="There are no roles.")
    user.look(tab, "roles-denied")

    change_token(tab, WRITE_TOKEN)
    delete("Tokens", MARKUP)
    # A single host always warns, and offers the command that repeats the delete.
    tab.require(*user.shell(tab.text(".notice .command")))
    tab.require(status() == 403, "the deleted token still works")


def without_a_description(user: User, tab: Tab) -> None:
    tab.click("button", "New token")
    tab.click("label", "global-management")
    tab.click("button", "Create")
    tab.sees("policy global-management", within=ROW)
    [accessor] = tab.texts(f"{ROW}:has(button) .name")
    user.look(tab, "bare-token")

    change_token(tab, tab.text("#secret"))
    tab.sees("Delete your token", within=ROW)
    tab.click("button", "Delete")
    tab.sees(accessor, "you lose your access too", within="dialog")
    user.look(tab, "delete-token")
    for place in [ROW, "dialog"]:
        tab.require(tab.text(place).count(accessor) == 1, f"`{place}` repeats the accessor")
    tab.click("button", "Keep it")


def as_a_stranger(user: User, tab: Tab, agent: Agent) -> None:
    rules = 'agent_prefix "" { policy = "read" } key "motto" { policy = "read" }'
    user.variables = {"TIDINGS_HTTP_ADDR": agent.http}
    tab.require(*user.shell(f"echo '{rules}' | tidings acl policy create public --rules -"))
    tab.require(*user.shell("tidings acl token update anonymous --policy public"))

    tab.click("button", "Change token")
    tab.click("button", "Forget token")
    for view in ["Services", "Members", "Keys", "Conflicts"]:
        tab.open(f"/#/{view.lower()}")
        needs = f"{NEEDS} " if view == "Services" else ""
        tab.sees(f"{view} …you may not read without a token. {needs}tidings", within="section")


def change_token(tab: Tab, token: str) -> None:
    tab.click("button", "Change token")
    sign_in(tab, token)
