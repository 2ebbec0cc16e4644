"""Over HTTPS and with a narrow ACL token, the page shows what that token may read, and no more."""

import json
import uuid

from tests.harness import free_port, request, require

from .tab import Tab
from .user import WRITE_TOKEN, User, follow, go_to, sign_in

RULES = """
key_prefix "shop/" { policy = "write" }
key "motto" { policy = "read" }
service "web" { policy = "read" }
node_prefix "" { policy = "read" }
"""


def start(user: User, token: str) -> str:
    """Returns the origin of an agent on which everything forbidden is called `payroll`."""
    require(*user.shell("tidings setup init cluster guarded=127.0.0.1"))
    files, https = user.directory / "cluster/hosts/guarded", f"127.0.0.1:{free_port()}"
    (files / "tokens").write_text(f"management {WRITE_TOKEN}\n")
    flags = [f"--https={https}", f"--http-tokens={files}/tokens", "--acl-default-policy=deny"]
    flags += [f"--tls-cert-file={files}/tls.pem", f"--tls-key-file={files}/tls.key"]
    agent = user.agent("guarded", "--voter", "--strong=shop/locked/", *flags)
    for path, body in [
        ("tidings/consensus/init", {"voters": ["guarded"]}),
        ("acl/policy", {"Name": "shop", "Rules": RULES}),
        ("acl/token", {"SecretID": token, "Policies": [{"Name": "shop"}]}),
        *((f"kv/{key}", 1) for key in ["shop/price", "shop/locked/owner", "motto", "payroll/ada"]),
        ("tidings/kv/payroll/ada", 1),
        ("session/create", {"Name": "payroll"}),
        *(("agent/service/register", {"Name": name}) for name in ["web", "payroll"]),
    ]:
        headers = {"X-Consul-Token": WRITE_TOKEN}
        status, text = request(agent.http, "PUT", f"/v1/{path}", json.dumps(body), headers)
        require(status == 200, f"{path}: {status} {text}")
    user.variables = {"TIDINGS_TOKEN": token, "TIDINGS_CACERT": f"{files}/tls-ca.pem"}
    return f"https://{https}"


def test(user: User) -> None:
    def look(name: str, *texts: str) -> None:
        tab.sees(*texts, within="main")
        user.look(tab, f"narrow-{name}")
        tab.require("payroll" not in tab.text(), "the page shows what is forbidden")

    token = str(uuid.uuid4())
    tab = Tab(user.browser, start(user, token))
    # This profile does not know the test's authority. The pasted commands verify the certificate.
    tab.call("Security.setIgnoreCertificateErrors", ignore=True)
    tab.open("/")
    tab.sees("This agent needs a token.", without="denied")
    sign_in(tab, "unknown")
    tab.sees("does not know this token", within="#refusal")
    sign_in(tab, WRITE_TOKEN)
    tab.sees("payroll", "Alarms")
    tab.open("/#/key?keyspace=kv&key=payroll/ada")
    tab.until("the value appears", lambda: tab.value("#value") == "1")
    tab.click("button", "Change token")
    sign_in(tab, token)
    tab.sees("Permission denied", within="main", without="Save")
    go_to(tab, "Overview")
    tab.sees("may not read the health status", within="h1")
    look("overview", "guarded", "web", "shop/")
    user.run_commands(tab, omits="payroll")
    follow(tab, "web")
    look("service", "Services / web")
    go_to(tab, "Members")
    follow(tab, "guarded")
    look("member", "Time line", "web")
    go_to(tab, "Flags")
    look("flags")
    go_to(tab, "Locks")
    look("locks", "Permission denied", "Sessions…your token may not read")
    tab.open("/#/store?key=cart")
    tab.sees("Permission denied", within="#found .notice")
    for key in ["shop/price", "shop/locked/owner"]:
        tab.open(f"/#/key?keyspace=kv&key={key}")
        tab.until("the value appears", lambda: tab.value("#value") == "1")
        tab.fill("#value", "2")
        tab.click("button", "Save")
        tab.sees("Saved.")
    tab.open("/#/key?keyspace=kv&key=motto")
    look("key", "You may read this key, but not change it.")
    tab.require(not tab.texts("form button"), "a key that the token may only read has an action")

    # A right can also end before the page learns of it.
    tab.open("/#/key?keyspace=kv&key=shop/price")
    tab.until("the value appears", lambda: tab.value("#value") == "2")
    tab.call("Network.setBlockedURLs", urls=["*/browse/*"])
    user.variables["TIDINGS_TOKEN"] = WRITE_TOKEN
    changed = f'{RULES.replace("write", "read")}agent "guarded" {{ policy = "read" }}'
    update = f"tidings --http-addr {tab.origin} acl policy update shop --rules -"
    require(*user.shell(f"echo '{changed}' | {update}"))
    tab.fill("#value", "3")
    tab.click("button", "Save")
    tab.sees("Nothing was changed: Permission denied…Enter another one with “Change token”.")
    go_to(tab, "Overview")
    look("verdict", "Alarms", "Try next", "web")
    tab.finish("status of 403", "net::ERR_BLOCKED_BY_CLIENT")
