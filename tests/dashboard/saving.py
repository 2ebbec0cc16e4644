"""No edit is lost unseen: not to another save, not over a slow link, and not by leaving."""

import signal

from tests.harness import Agent, request, wait_long

from .editing import holds, stored
from .tab import Tab
from .user import ROW, User, create, go_to

PAGE = "/#/key?keyspace=kv&key=shared"
SLOW_MS = 1500
REFUSED = "Nothing was changed: Somebody has changed this key in the meantime."
CHANGED = "Somebody has changed this key since you began to edit it. Its value is now:"
EXPECTED = ["status of 409 .*version=", "status of 404 .*/kv/"]


def test(user: User) -> None:
    a = user.agent("a")
    b = user.agent("b", join=a)
    at_one_agent(user, a)
    at_two_agents(user, a, b)

    tab = user.visit(a.http, PAGE)
    typing_during_a_save(tab, a)
    later_changes(tab, a)
    at_a_frozen_agent(tab, a)
    lost_answers(tab)
    leaving(tab)
    against_a_delete(user, tab, a, b)
    tab.finish(*EXPECTED, "net::ERR_", "status of 504 .*/trace/")


def save_at_once(user: User, agents: list[Agent]) -> dict[str, Tab]:
    """Returns the tabs by the text that each has saved."""
    agents[0].put("/v1/tidings/kv/kv/shared?receipt=all", "old")
    tabs = {"one": user.visit(agents[0].http, PAGE), "two": user.visit(agents[1].http, PAGE)}
    for text, tab in tabs.items():
        holds(tab, "old")
        tab.fill("#value", text)
        tab.delay(SLOW_MS)

    for tab in tabs.values():
        tab.click("button", "Save")
    return tabs


def at_one_agent(user: User, agent: Agent) -> None:
    tabs = save_at_once(user, [agent, agent])
    tabs["one"].until("one save is refused", lambda: any(it.says(REFUSED) for it in tabs.values()))
    kept = (stored(agent, "shared") or b"").decode()
    winner = tabs.pop(kept)
    [(text, loser)] = tabs.items()

    winner.sees("Saved.")
    loser.sees(REFUSED, f"{CHANGED} {kept}", without="Saved.")
    holds(loser, text)
    user.look(loser, "refused-save")

    loser.click("button", "Overwrite")
    loser.sees("Saved.")
    holds(winner, text)
    for tab in [winner, loser]:
        tab.finish(*EXPECTED)


def at_two_agents(user: User, a: Agent, b: Agent) -> None:
    """Whether the first write reaches the other agent in time is a matter of chance."""
    tabs = save_at_once(user, [a, b])

    def shows_its_loss(text: str, tab: Tab) -> bool:
        return tab.says(REFUSED, CHANGED) or tab.says(f"lost against…: {text}", within=ROW)

    tabs["one"].until("a loss is shown", lambda: any(map(shows_its_loss, tabs, tabs.values())))
    for tab in tabs.values():
        tab.finish(*EXPECTED)


def typing_during_a_save(tab: Tab, agent: Agent) -> None:
    tab.fill("#value", "draft")
    tab.delay(SLOW_MS)
    tab.click("button", "Save")
    tab.fill("#value", "more")
    tab.sees("size 5 B", without="Waiting for the agent")
    tab.require(not tab.says("Somebody"), "its own write counts as somebody else's")
    tab.require(not tab.says("Saved."), "the later text counts as saved")

    tab.delay(0)
    tab.click("button", "Save")
    tab.sees("Saved.")
    tab.require(stored(agent, "shared") == b"more", "the later text is not stored")


def later_changes(tab: Tab, agent: Agent) -> None:
    agent.put("/v1/kv/shared", "theirs")
    holds(tab, "theirs")
    tab.sees("The key has changed again since.", without="Saved.")
    request(agent.http, "DELETE", "/v1/kv/shared")
    tab.sees("This key does not exist.", without="Saved.")


def at_a_frozen_agent(tab: Tab, agent: Agent) -> None:
    tab.fill("#value", "patient")
    agent.send_signal(signal.SIGSTOP)
    tab.click("button", "Save")
    tab.sees("Waiting for the agent…", within="form")
    agent.send_signal(signal.SIGCONT)
    tab.sees("Saved.")


def lost_answers(tab: Tab) -> None:
    """The agent makes each change, but the page does not hear that."""
    lost = 0

    def loses_the_answer() -> None:
        nonlocal lost
        paused = tab.until("the agent answers", lambda: tab.events("Fetch.requestPaused")[lost:])
        tab.call("Fetch.failRequest", requestId=paused[0]["requestId"], errorReason="TimedOut")
        lost += 1

    tab.call("Fetch.enable", patterns=[{"urlPattern": "*version=*", "requestStage": "Response"}])
    tab.fill("#value", "unheard")
    tab.click("button", "Save")
    loses_the_answer()
    tab.sees("Saved.", without="may or may not")

    tab.click("button", "Delete")
    tab.click("button", "Delete it")
    loses_the_answer()
    tab.sees("Deleted.", without="may or may not")

    tab.open("/#/key?keyspace=kv")
    create(tab, "shared", "created")
    loses_the_answer()
    tab.sees("size 7 B", without="may or may not")
    tab.call("Fetch.disable")


def against_a_delete(user: User, tab: Tab, a: Agent, b: Agent) -> None:
    """The agents take turns to be away, so neither knows the change of the other."""
    text = "longer than a conflict keeps " * 200
    a.put("/v1/tidings/kv/kv/shared?receipt=all&timeout=50s", "old")
    b.stop(signal.SIGKILL)
    tab.open(PAGE)
    holds(tab, "old")
    tab.fill("#value", "")
    tab.call("Input.insertText", text=text)
    tab.click("button", "Save")
    tab.sees("Saved.")

    a.send_signal(signal.SIGSTOP)
    b.launch()
    wait_long("b has the old value", lambda: b.get("/v1/kv/shared?raw&stale") == (200, "old"))
    wait_long("b deletes", lambda: request(b.http, "DELETE", "/v1/kv/shared")[0] == 200)
    a.send_signal(signal.SIGCONT)
    tab.open("/#/conflicts")
    tab.sees("A write by a lost against a delete", "and began with", within=ROW)

    tab.click("main a.name", "shared")
    tab.sees("The key no longer has the text that you saved.")
    user.look(tab, "lost-edit")
    tab.click("button", "Bring my text back")
    tab.click("button", "Save")
    tab.sees("Saved.", without="no longer has")
    tab.require(stored(a, "shared") == text.encode(), "the lost text has not come back whole")


def leaving(tab: Tab) -> None:
    def questions() -> list[str]:
        return [it["type"] for it in tab.events("Page.javascriptDialogOpening")]

    def decline(way: str) -> None:
        before = questions()
        tab.ask(f"setTimeout(() => {way})")
        tab.until(f"{way} asks", lambda: questions() != before)
        tab.until("the page stays", lambda: tab.parameter("key") == "shared")
        holds(tab, "unsaved")

    go_to(tab, "KV")
    tab.click("main a.name", "shared")
    tab.fill("#value", "unsaved")
    tab.fill("#search", "a")
    tab.until("the search is in the URL", lambda: tab.parameter("search"))
    tab.require(not questions(), "a question without a loss")

    tab.browser.agrees = False
    for way in ["history.back()", "location.hash = '#/flags'", "location.reload()"]:
        decline(way)

    tab.browser.agrees = True
    tab.ask("setTimeout(() => history.back())")
    tab.until("Back leads to where the user came from", lambda: tab.url() == "/#/keys")
    tab.click("main a", "New key")
    tab.fill("#value", "unsaved")
    go_to(tab, "Flags")
    expected = ["confirm", "confirm", "beforeunload", "confirm", "confirm"]
    tab.require(questions() == expected, f"the questions were {questions()}")
