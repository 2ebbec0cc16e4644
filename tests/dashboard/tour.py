"""What each view of the agent `ant` says during the outage, and the way to it."""

from dataclasses import dataclass, field

from .tab import Tab
from .user import ROW, User, go_to


@dataclass
class View:
    name: str
    way: list[str]  # a tab, and then links in the view
    url: str
    says: list[str]
    prints: list[str]  # beside the names of its rows
    search: tuple[str, str, str]  # the text, a row that it finds, and one that it hides
    drawings: dict[str, int] = field(default_factory=dict)
    is_filtered: bool = False  # whether its commands have the search too


VIEWS = [
    View(
        "overview",
        ["Overview"],
        "/#/",
        ["eu 1 0 0 0", "us 1 0 1 0", "asia 1 0 1 0", "database 1 of 2 passing"],
        ["asia", "2 failed"],
        ("COLOUR", "app/colour", "database"),
        {".chart canvas": 2},
        is_filtered=True,
    ),
    View(
        "services",
        ["Services"],
        "/#/services",
        ["database 1 of 2 passing postgres", "web 2 of 5 passing", "mail 1 passing"],
        ["postgres"],
        ("Postgres", "database", "mail"),
        is_filtered=True,
    ),
    View(
        "failed-check",
        ["Services", "database"],
        "/#/services/database",
        [
            "bee critical…out because of the check…critical since…connection refused port 5432",
            "dog passing…HTTP 200 OK",
        ],
        ["connection refused", "HTTP 200 OK"],
        ("dog", "dog", "bee"),
        {".squares .bad": 1},
    ),
    View(
        "service",
        ["Services", "web"],
        "/#/services/web",
        [
            "cat critical 10.0.0.3:8080 · web · v2 · public It is out because its agent has failed",
            "elk critical 10.0.0.5:8080 · web · v2 · public It is out because its agent has failed",
            "dog warning…slow: 2.4 s",
            "ant passing",
        ],
        ["slow: 2.4 s"],
        ("10.0.0.4", "dog", "cat"),
    ),
    View(
        "members",
        ["Members"],
        "/#/members",
        [
            "cat failed voter 10…elk failed 10…bee alive…dog alive, warning check 10…ant alive",
            "bee alive, critical check …voter 10.0.0.2:7946 · release 0.… · round trip",
            "leader voter",
        ],
        ["10.0.0.2:7946", "zone=asia"],
        ("zone=asia", "elk", "ant"),
        is_filtered=True,
    ),
    View(
        "refuted",
        ["Members", "dog"],
        "/#/members/dog",
        ["state alive", "suspected it: …It refuted the suspicion."],
        ["refuted", "database"],
        ("refuted", "suspected", "mail"),
        {".chart canvas": 1, ".lanes .mark.warn": 1},
    ),
    View(
        "killed",
        ["Members", "cat"],
        "/#/members/cat",
        ["state failed…release 0.", "suspected it: …declared it failed", "web critical"],
        ["failed", "refused"],
        ("web", "web", "suspected"),
        {".lanes .mark.bad": 1},
    ),
    View(
        "keys",
        ["KV", "app/"],
        "/#/keys?keyspace=kv&prefix=app%2F",
        ["colour 4 B teal", "limits/ folder", "release 5 B 2.4.1"],
        [],
        ("RATE", "limits/rate", "colour"),
        is_filtered=True,
    ),
    View(
        "key",
        ["KV", "app/", "release"],
        "/#/key?keyspace=kv&key=app%2Frelease",
        [
            "written…by ant",
            "3 of 5 members have the last write.",
            "cat failed; may lack it",
            "elk failed; may lack it",
            "ant has it took it from the client",
            "bee has it…hop",
        ],
        ["2.4.1"],
        ("failed", "elk", "bee"),
        {".lanes .mark": 2},
    ),
    View(
        "conflicts",
        ["KV", "Conflicts"],
        "/#/conflicts",
        ["app/owner…A write by ant lost against a write by elk.…app/owner of ant"],
        ["app/owner of ant"],
        ("motd", "motd", "app/owner"),
        is_filtered=True,
    ),
    View(
        "flags",
        ["Flags"],
        "/#/flags",
        ["checkout-limit rolling out", "7 for 100 % of zone eu: 1 of", "dark-mode on all members"],
        ["7 at 100 % of zone eu"],
        ("dark", "dark-mode", "checkout-limit"),
    ),
    View(
        "locks",
        ["Locks"],
        "/#/locks",
        [
            "The leader is",
            "cat does not answer",
            "locks/backup held by bee session backup-job · fencing token",
            "billing-job on ant",
        ],
        ["leader"],
        ("backup", "locks/backup", "locks/billing"),
        is_filtered=True,
    ),
]


def arrive(tab: Tab, view: View) -> None:
    tab.until(f"the URL is {view.url}", lambda: tab.url() == view.url)
    tab.sees(*view.says, within="main")
    for selector, count in view.drawings.items():
        draws(tab, selector, count)


def draws(tab: Tab, selector: str, count: int) -> None:
    tab.until(f"{count} of `{selector}` are drawn", lambda: len(tab.texts(selector)) >= count)


def is_filtered(tab: Tab, view: View) -> None:
    text, found, hidden = view.search

    def filters() -> bool:
        names = tab.texts(f"{ROW} > .name")
        return found in names and hidden not in names

    tab.until(f"a search for {text!r} finds {found} and not {hidden}", filters)
    tab.until("the search is in the URL", lambda: tab.parameter("search") == text)
    tab.require(tab.value("#search") == text, "the field does not have the search")


def with_a_mouse(user: User, tab: Tab) -> None:
    for view in VIEWS:
        go_to(tab, view.way[0])
        for link in view.way[1:]:
            tab.click("main a", link)
        arrive(tab, view)
        user.look(tab, view.name)
        user.run_commands(tab, view.prints)
        tab.fill("#search", view.search[0])
        is_filtered(tab, view)
        tab.reload()
        is_filtered(tab, view)
        if view.is_filtered:
            user.run_commands(tab, omits=view.search[2])
        go_to(tab, "Services" if view.name == "flags" else "Flags")
        tab.back()
        is_filtered(tab, view)
    go_to(tab, "Overview")
    tab.click("a[aria-label='1 failed in us']")
    tab.until("a number leads to its nodes", lambda: tab.texts(f"{ROW} > .name") == ["cat"])
    user.run_commands(tab, omits="elk")


def with_a_keyboard(tab: Tab) -> None:
    for view in VIEWS:
        tab.activate(".top nav a", view.way[0])
        for link in view.way[1:]:
            tab.activate("main a", link)
        arrive(tab, view)
        if view.name == "failed-check":
            tab.activate("summary")
            tab.sees("critical connection refused", within="details li")
        tab.press("/")
        tab.type(view.search[0])
        is_filtered(tab, view)


def leave_while_typing(tab: Tab) -> None:
    """The browser reports a change of the field as it removes it, before the search has begun."""
    go_to(tab, "Services")
    tab.click("#search")
    tab.ask('document.execCommand("insertText", false, "shop"); location.hash = "#/flags"')

    tab.sees("Flags", within=".top a[aria-current]")
    thrown = tab.events("Runtime.exceptionThrown")
    tab.require(not thrown, "the search of a view that is gone has failed")
