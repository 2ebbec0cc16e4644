"""With the manual's narrow policy, the page claims nothing that it cannot know, and offers only
what that token may do."""

import json
import re
import uuid

from tests.harness import Agent, request, require
from tests.harness.support import manual

from .acls import NEEDS, change_token
from .editing import holds
from .tab import Tab
from .user import ROW, WRITE_TOKEN, User, create, follow, go_to, sign_in

SHOP, DELETED = str(uuid.uuid4()), str(uuid.uuid4())
UNKNOWN = "The agent does not know this token. It is mistyped, was deleted, or has expired."


def manage(agent: Agent, method: str, path: str, body: object = None) -> None:
    headers = {"X-Consul-Token": WRITE_TOKEN}
    status, text = request(agent.http, method, f"/v1/{path}", json.dumps(body), headers)
    require(status == 200, f"{path}: {status} {text}")


def test(user: User) -> None:
    tokens = user.directory / "tokens"
    tokens.touch(0o600)
    tokens.write_text(f"management {WRITE_TOKEN}\n")
    agent = user.agent("guarded", f"--http-tokens={tokens}", "--acl-default-policy=deny")
    [rules] = re.findall(r"```hcl\n(# \S+/shop.hcl.*?)```", manual("operating/acl"), re.DOTALL)
    manage(agent, "PUT", "acl/policy", {"Name": "shop", "Rules": rules})
    manage(agent, "PUT", "acl/token", {"SecretID": SHOP, "Policies": [{"Name": "shop"}]})
    manage(agent, "PUT", "agent/service/register", {"Name": "shop"})
    for key, value in {"shop/price": 7, "shop/admin/password": 4711}.items():
        manage(agent, "PUT", f"kv/{key}", value)

    tab = user.visit(agent.http, "/#/key?keyspace=kv&key=shop/admin/password", WRITE_TOKEN)
    on_an_open_key(tab)
    services(user, tab)
    keys(user, tab)
    with_the_health_status(user, tab, agent, rules)
    a_deleted_token(tab, agent)
    tab.finish("status of 403", "status of 404 .*/(services|why)/")


def on_an_open_key(tab: Tab) -> None:
    holds(tab, "4711")
    tab.click("button", "Change token")
    tab.click("button", "Forget token")
    sign_in(tab, SHOP)
    tab.sees("Permission denied", within="main")
    tab.require(not tab.texts("#value, main button"), "the editor has outlasted its token")


def services(user: User, tab: Tab) -> None:
    go_to(tab, "Overview")
    tab.sees("shop instances hidden", NEEDS, within="section", without="passing")
    tab.require(not tab.texts("main .state.good"), "an unknown health is green")
    user.look(tab, "shop-overview")
    follow(tab, "shop")
    tab.sees("your token may not read", NEEDS, within="main", without="offers")
    user.look(tab, "shop-service")
    tab.open("/#/members/guarded")
    tab.sees("If this exists, it is among what your token may not read.", within="main")


def keys(user: User, tab: Tab) -> None:
    tab.open("/#/keys?prefix=shop/admin/")
    tab.sees("You may not write here.", within="main", without="New key")
    go_to(tab, "KV")
    tab.click("main a", "New key")
    tab.fill("#name", "elsewhere")
    tab.click("#value")
    tab.sees("You may not write a key of this name.", within="[role=alert]")
    tab.require(tab.texts("button:disabled") == ["Create"], "a forbidden key can be created")
    user.look(tab, "shop-new-key")

    tab.click("#name")
    create(tab, "shop/motto", "hello")
    tab.sees("Every member has the last write.", "This leaves out", without="time is unknown")
    user.look(tab, "shop-key")


def with_the_health_status(user: User, tab: Tab, agent: Agent, rules: str) -> None:
    secret, wider = str(uuid.uuid4()), f'{rules}agent_prefix "" {{ policy = "read" }}'
    manage(agent, "PUT", "acl/policy", {"Name": "wider", "Rules": wider})
    manage(agent, "PUT", "acl/token", {"SecretID": secret, "Policies": [{"Name": "wider"}]})
    manage(agent, "PUT", "agent/service/register", {"Name": "payroll", "Check": {"TTL": "1h"}})
    change_token(tab, secret)
    go_to(tab, "Overview")
    tab.sees('reports the problem "service unavailable"', within="h1")
    tab.sees("Members 1", "your token may not read", within="section")
    tab.sees("shop", within=ROW)
    tab.require(not re.search("payroll|_|<hidden>", tab.text("#verdict")), "a name has leaked")
    user.look(tab, "shop-verdict")


def a_deleted_token(tab: Tab, agent: Agent) -> None:
    accessor = str(uuid.uuid4())
    token = {"AccessorID": accessor, "SecretID": DELETED, "Policies": [{"Name": "shop"}]}
    manage(agent, "PUT", "acl/token", token)
    change_token(tab, DELETED)
    tab.sees("may not read the health status", within="h1")
    manage(agent, "DELETE", f"acl/token/{accessor}")
    tab.sees("This agent does not accept your token.", UNKNOWN, without="ACL not found")
