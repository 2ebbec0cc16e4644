"""Tests the dashboard in a real browser, headless Chromium."""

import argparse
import time
from collections.abc import Callable
from pathlib import Path

from tests.harness import CHECKOUT, require
from tests.harness.isolation import PLACE

from . import (
    access,
    acls,
    browser,
    certificates,
    charts,
    editing,
    external,
    first_steps,
    lists,
    lookup,
    names,
    outage,
    policies,
    proxy,
    quorum,
    ring,
    saving,
    shop,
    sites,
    spread,
    troubles,
)
from .user import User

ON_LOOPBACK: dict[str, Callable[[User], None]] = {
    "first-steps": first_steps.test,
    "access": access.test,
    "policies": policies.test,
    "shop": shop.test,
    "proxy": proxy.test,
    "acls": acls.test,
    "editing": editing.test,
    "saving": saving.test,
    "spread": spread.test,
    "lists": lists.test,
    "troubles": troubles.test,
    "charts": charts.test,
    "names": names.test,
    "external": external.test,
    "certificates": certificates.test,
    "quorum": quorum.test,
    "ring": ring.test,
    "lookup": lookup.test,
    "sites": sites.test,
}
TESTS = {**ON_LOOPBACK, "outage": outage.test}


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/dashboard/run PART", description=__doc__)
    parser.add_argument("--only", action="append", choices=TESTS, help="runs only this test")
    pictures = "writes pictures of each view there, in both themes and at two widths"
    parser.add_argument("--pictures", type=CHECKOUT.joinpath, metavar="FOLDER", help=pictures)
    options = parser.parse_args()
    chosen = options.only or list(ON_LOOPBACK)
    # Chromium aborts its requests when an address appears, as those of IPv6 do by themselves.
    setting = Path("/proc/sys/net/ipv6/conf/default/disable_ipv6")
    if "outage" in chosen and setting.exists():
        require(PLACE in ["memory", "disk"], "the outage needs namespaces of its own")
        setting.write_text("1")
    with browser.started() as chromium:
        for name in chosen:
            began = time.monotonic()
            with User(chromium, options.pictures) as user:
                TESTS[name](user)
            print(f"dashboard: {name} passed in {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
