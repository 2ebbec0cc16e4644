"""Voters die one after the other. The page says so once, in plain words and in one colour."""

from tests.harness import Agent, wait_long

from .tab import Tab
from .user import LOST_AGENT, ROW, User, go_to, shows_the_verdict


def test(user: User) -> None:
    ant = user.agent("ant", "--voter")
    bee, cat = (user.agent(name, "--voter", join=ant) for name in ["bee", "cat"])
    init = "consensus init ant bee cat"
    wait_long("the Raft log begins", lambda: ant.attempt(init).returncode == 0)
    tab = user.visit(ant.http)
    tab.sees("3 of 3 voters working")

    cat.kill()
    has_one_colour(tab, cat, "warn")
    bee.kill()
    has_one_colour(tab, bee, "bad")
    user.look(tab, "no-quorum-locks")

    go_to(tab, "Overview")
    tab.sees("1 of 3 voters working", "open alarm", within="main", without="quorum")
    tab.sees("bee and cat are down", within="#verdict", without="have failed")
    tab.require(not tab.texts("#steps"), "the page suggests first steps during an outage")
    user.look(tab, "no-quorum")

    shows_the_verdict(tab, ant)
    tab.click("#open summary")
    tab.sees("consensus no quorum", "the voters …cat", within="#open li", without="What to do")
    tab.require(not {"`", "["} & set(tab.text()), "the page has backticks or a raw list")
    tab.require(not tab.texts("#open .state, #tiles .state"), "a card has a level of its own")
    user.look(tab, "no-quorum-alarms")

    ant.kill()
    tab.sees("Last known problems", "bee and cat are down", within="main.old")
    tab.finish("status of 500 .*/consensus/locks", LOST_AGENT)


def has_one_colour(tab: Tab, dead: Agent, tone: str) -> None:
    row = f"{ROW}:has(.state.{tone})"
    go_to(tab, "Members")
    tab.sees(dead.name, within=f"#verdict.{tone}")
    tab.sees(f"{dead.name} failed", within=row)

    go_to(tab, "Locks")
    tab.sees(f"{dead.name} does not answer", within=row, without="follower")
