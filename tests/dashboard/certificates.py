"""The page shows whose certificate ends first, who has none, and whom the agent trusts."""

from tests.harness import require

from .user import MARKUP, ROW, User, go_to

PREPARATION = """set -e
tidings keyring add keyring
tidings authority init
tidings authority issue admin --role administrator
tidings authority issue shop --service cart --ttl 20d
tidings authority issue stolen
tidings authority revoke stolen
tidings authority delegate fleet --names 'web-*' --service web
"""


def test(user: User) -> None:
    require(*user.shell(PREPARATION))
    folder = user.directory
    keyring = f"--keyring={folder}/keyring"
    signing = [keyring, "--signatures=warn", f"--authorities={folder}/authorities.txt"]
    admin = user.agent("admin", *signing, f"--certificate={folder}/admin.cert")
    user.agent("shop", *signing, f"--certificate={folder}/shop.cert", join=admin)
    unsigned = user.agent(MARKUP, keyring, join=admin)

    tab = user.visit(admin.http)
    tab.sees("2 of 3 valid", "The first expires in 20 days.", within="#tiles")
    go_to(tab, "Members")
    tab.click("main a", "Certificates")
    tab.sees(f"{MARKUP} missing It would be refused…shop expires in 20 days…admin expires in 365")
    tab.sees("fleet certificates last 7 days for web-*", within=ROW)
    [authority] = admin.ask("GET", "/v1/tidings/signatures")["authorities"]
    tab.sees(authority, "revoked stolen", within="dl")
    user.run_commands(tab)
    user.look(tab, "certificates")

    tab.fill("#search", "CART")
    tab.until("the search finds a service", lambda: tab.texts(f"{ROW} a.name") == ["shop"])
    tab.finish()

    tab = user.visit(unsigned.http, "/#/certificates")
    tab.sees("Signatures are off at this agent, so it has no certificate.")
    tab.finish()
