"""The page of a new agent says what to try, follows the cluster, and notices a lost agent."""

import re
import signal

from tests.harness import Agent

from .tab import Tab
from .user import LOST_AGENT, ROW, User, follow, go_to, shows_the_verdict

EMPTY = {
    "Services": "No service is registered.",
    "KV": "There are no keys here.",
    "Flags": "There are no flags.",
    "Locks": "Locks need a Raft log",
}


def test(user: User) -> None:
    first = user.agent("n1")
    tab = user.visit(first.http)
    tab.sees("One member is alive.", within="h1")
    user.look(tab, "new")
    omits_what_is_off(tab)
    for view, text in EMPTY.items():
        go_to(tab, view)
        tab.sees(text)
    tab.open("/#/nowhere")
    tab.sees("There is no such view.")
    tab.click("main a", "Go to the overview.")
    try_step(user, tab, "Register a service:")
    tab.sees("1 of 1 service has no healthy instance: web.", within="h1")
    try_advice(user, tab, first, "tidings why --service web")
    maintain(user, tab, first)
    first.put("/v1/agent/service/deregister/web")
    lose_an_autoscaled_host(user, tab, first)
    second = user.agent("n2", join=first)
    tab.sees("All 2 members are alive.", within="h1")
    second.stop(signal.SIGKILL)
    tab.sees("1 of 2 members has failed: n2.", within="h1")
    shows_the_verdict(tab, first)
    tab.sees("1", within=".counts a.warn")
    try_advice(user, tab, first, "tidings why n2")
    tab.finish()
    lose_the_agent(user, first)


def omits_what_is_off(tab: Tab) -> None:
    tab.require(tab.texts(".top nav a")[-1] == "Locks", "there is a tab for what is off")
    tab.require(not tab.texts("#tiles, #sites"), "there is a tile or a menu for what is off")

    urls = " ".join(sent["url"] for sent in tab.requests())
    needless = re.findall("/v1/(?:acl|catalog|tidings/(?:consensus|ring|signatures|sites))", urls)
    tab.require(not needless, f"the page asks for {needless}")


def maintain(user: User, tab: Tab, agent: Agent) -> None:
    agent.put("/v1/agent/service/maintenance/web?enable=true")
    go_to(tab, "Members")
    tab.sees("alive, maintenance", within=".state.calm")
    follow(tab, agent.name)
    tab.sees("web maintenance", within="main", without="critical")
    user.look(tab, "maintenance")

    follow(tab, "web")
    tab.sees("It is out for maintenance.")
    go_to(tab, "Overview")


def lose_an_autoscaled_host(user: User, tab: Tab, first: Agent) -> None:
    """The verdict sees no problem in that, so no card may show one."""
    host = user.agent("spot", "--tag=member-retention=2h", join=first)
    for agent in [first, host]:
        agent.put("/v1/agent/service/register", {"Name": "shop"})
    tab.sees("shop 2 passing", within=ROW)

    host.kill()
    tab.sees("1", within=".counts a.calm")
    tab.sees("1 of 2 passing", within=".state.calm")
    user.look(tab, "autoscaled")

    first.run("force-leave spot")
    first.put("/v1/agent/service/deregister/shop")


def try_step(user: User, tab: Tab, text: str) -> None:
    def steps() -> list[str]:
        return [it.removeprefix(text) for it in tab.texts("#steps li") if it.startswith(text)]

    [command] = tab.until(f"the page suggests {text!r}", steps)
    succeeded, printed = user.shell(command)
    tab.require(succeeded, f"`{command}` fails: {printed}")


def try_advice(user: User, tab: Tab, agent: Agent, command: str) -> None:
    """During a problem, the page suggests only its remedy."""
    tab.sees(command, within="#verdict code")
    tab.sees(without="Try next")
    tab.require(*user.shell(f"{command} --http-addr {agent.http}"))


def lose_the_agent(user: User, agent: Agent) -> None:
    """A stopped agent leaves requests open, and a killed one refuses them."""
    tab = user.visit(agent.http, "/#/keys")
    tab.sees("live · version", within="#live")
    agent.send_signal(signal.SIGSTOP)
    is_lost(tab)
    user.look(tab, "lost")
    agent.send_signal(signal.SIGCONT)
    is_back(tab, agent, "after-the-stop")
    agent.stop(signal.SIGKILL)
    is_lost(tab)
    go_to(tab, "Members")
    tab.sees("The agent does not answer.", within="main", without="alive 127")
    go_to(tab, "KV")
    agent.start()
    is_back(tab, agent, "after-the-kill")
    tab.finish(LOST_AGENT)


def is_lost(tab: Tab) -> None:
    tab.sees("This page has lost its agent.", within="h1")
    tab.sees("not live", within="#live")
    tab.sees("What you see is from … and may be wrong by now.", within="[role=alert]")
    opacity = tab.ask("getComputedStyle(document.querySelector('main')).opacity")
    tab.require(float(opacity) < 1, "old data looks like current data")


def is_back(tab: Tab, agent: Agent, key: str) -> None:
    agent.put(f"/v1/kv/{key}", "back")
    tab.sees(key, within=ROW)
    tab.sees("live · version", without="may be wrong")
    tab.sees(within="#verdict .level")
