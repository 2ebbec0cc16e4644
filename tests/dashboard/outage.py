"""Five agents: one is paused, one is killed, one is cut off, and a check fails."""

import signal
import time

from tests.harness import wait_long

from . import tour
from .cluster import Cluster, Member
from .tab import Tab
from .user import READ_TOKEN, ROW, User, follow, go_to

# Each page asks once before it has the token.
NO_TOKEN = "status of 403 .*/overview"
PROBLEM = "#verdict, #problems li"


def test(user: User) -> None:
    cluster = Cluster()
    fill(cluster)
    tab = user.visit(cluster.ant.http, token=READ_TOKEN)
    tab.sees("All 5 members are alive, and all services are healthy.", within="h1")
    tab.sees("Cluster production, agent ant", within=".top")
    tab.until("the title names the cluster", lambda: "production" in tab.ask("document.title"))
    user.look(tab, "healthy")
    pause(user, tab, cluster)
    for key in ["app/owner", "motd"]:
        write_concurrently(cluster, key)
    break_things(tab, cluster)
    tour.with_a_mouse(user, tab)
    tour.with_a_keyboard(tab)
    tour.leave_while_typing(tab)
    on_the_island(user, cluster)
    cluster.elk.host.plug_into("mainland")
    tab.open("/#/nodes/elk")  # the earlier name of the view
    tab.sees("state alive", within="dl")
    tab.sees("Time line", "recovered…failed", within="section")
    tab.sees("Warning", "cat", within="#verdict", without="elk")
    tab.open("/#/key?keyspace=kv&key=app/release")
    tab.sees("4 of 5 members have the last write.", "elk has it")
    tab.finish(NO_TOKEN, "status of 504 .*/trace/")
    rollout_goes_on(user, cluster)


def rollout_goes_on(user: User, cluster: Cluster) -> None:
    """No member of the stage has failed, and an agent that was cut off must stop nothing."""
    tab = user.visit(cluster.elk.http, "/#/flags", READ_TOKEN)
    tab.sees("checkout-limit", within=ROW)
    tab.require(tab.says("checkout-limit rolling out"), "the cut-off agent has stopped the rollout")
    tab.open("/#/members/ant")
    tab.sees("recovered", within=ROW)
    tab.sees("suspected", "elk suspected it", within=ROW)
    tab.finish(NO_TOKEN)


def fill(cluster: Cluster) -> None:
    ant, bee, dog = cluster.ant, cluster.bee, cluster.dog
    for member in cluster.members:
        member.register("web", ["v2", "public"])
    for member in [bee, dog]:
        member.register("database", ["postgres"])
    dog.register("mail", [])
    for key, value in {"app/colour": "teal", "app/limits/rate": "250", "motd": "Hello"}.items():
        bee.put(f"/v1/kv/{key}", value)
    ant.put("/v1/tidings/flags/dark-mode", {"type": "bool", "value": True})
    ant.put("/v1/tidings/flags/checkout-limit", {"type": "integer", "value": 5})
    ant.put("/v1/tidings/flags/checkout-limit/stage", {"value": 7, "percent": 100, "zone": "eu"})
    for member, name in [(bee, "backup"), (ant, "billing")]:
        # Without checks, the session outlasts any suspicion.
        session = member.put("/v1/session/create", {"Name": f"{name}-job", "Checks": []})["ID"]
        member.put(f"/v1/kv/locks/{name}?acquire={session}", member.name)


def pause(user: User, tab: Tab, cluster: Cluster) -> None:
    ant, dog = cluster.ant, cluster.dog
    go_to(tab, "Members")
    dog.signal(signal.SIGSTOP)
    time.sleep(1.5)  # long enough for the alarm `paused`
    tab.sees("dog suspect", within=ROW)
    follow(tab, "dog")
    tab.sees("suspected it:", "It is still suspected.", within=ROW)
    tab.sees(within="h1", without="failed")
    dog.signal(signal.SIGCONT)
    wait_long("dog refutes", lambda: has_refuted(ant, dog))
    own = user.visit(dog.http, token=READ_TOKEN)
    own.sees("paused", "What to do: Look for swapping", within=PROBLEM)
    user.run_commands(own, ["paused", "Look for swapping"])
    user.look(own, "alarm")
    own.open("/#/members/dog")
    own.sees("suspected it:", "It refuted the suspicion", within=ROW)
    own.finish(NO_TOKEN)


def has_refuted(ant: Member, dog: Member) -> bool:
    """If an answer to a probe has ended the suspicion before the refutation, dog pauses again."""
    wait_long("dog is back", lambda: ant.status_of(dog) == "alive")
    if any(it["outcome"] == "refuted" for it in ant.get("/v1/tidings/why/dog")["suspicions"]):
        return True
    dog.signal(signal.SIGSTOP)
    wait_long("dog is suspected", lambda: ant.status_of(dog) == "suspect")
    dog.signal(signal.SIGCONT)
    return False


def write_concurrently(cluster: Cluster, key: str) -> None:
    """Only the agent at which two writes meet lists them, so ant keeps its write to itself."""
    ant, elk = cluster.ant, cluster.elk

    def meet_at_ant() -> bool:
        ant.put(f"/v1/kv/{key}", f"{key} of ant")
        elk.put(f"/v1/kv/{key}", f"{key} of elk")
        later = (200, f"{key} of elk")
        wait_long(
            "the later write wins", lambda: ant.send("GET", f"/v1/kv/{key}?raw") == later, 0.05
        )
        return any(it["key"] == key for it in ant.get("/v1/tidings/conflicts"))

    ant.change(gossip=False)
    wait_long("ant lists a conflict", meet_at_ant)  # unless a sync was quicker
    ant.change(gossip=True)


def break_things(tab: Tab, cluster: Cluster) -> None:
    ant, bee, cat, dog, elk = cluster.members
    tab.open("/#/key?keyspace=kv&key=app/owner")
    tab.sees("A write by ant lost against a write by elk.", within=ROW)
    tab.sees("Every member has the last write.", "elk has it took it from the client")
    go_to(tab, "Overview")
    for member in cluster.members:
        member.change(pause_tolerated="4s")
    elk.host.plug_into("island")
    cat.signal(signal.SIGKILL)
    bee.report("database", "critical", "connection refused\nport 5432")
    dog.report("web", "warning", "slow: 2.4 s")
    rest, lost = [ant, bee, dog], [cat, elk]
    wait_long(
        "the verdicts", lambda: {it.status_of(of) for it in rest for of in lost} == {"failed"}
    )
    for member in rest:
        member.change(pause_tolerated="10m")
    ant.put("/v1/kv/app/release", "2.4.1")
    tab.sees("2 of 5 members have failed: cat and elk.", within=PROBLEM)
    tab.sees("tidings why cat", within=PROBLEM)
    tab.sees("database and web", within=PROBLEM)


def on_the_island(user: User, cluster: Cluster) -> None:
    tab = user.visit(cluster.elk.http, token=READ_TOKEN)
    tab.sees("The agent elk may be isolated: it has lost 4 of 5 members.", within="h1")
    tab.sees("critical", "tidings restore", "Details", within="#problems li")
    tab.click("#problems summary", "Details")
    tab.sees("The Raft log has no quorum", within="#problems")
    tab.sees("eu 0 0 1 0", "us 0 0 2 0", "asia 1 0 1 0", within="tbody")
    user.look(tab, "island-overview")
    go_to(tab, "Services")
    tab.sees("web 1 of 5 passing", within=ROW)
    go_to(tab, "Members")
    follow(tab, "ant")
    tab.sees("elk suspected it", "This agent declared it failed", within=ROW)
    go_to(tab, "KV")
    tab.sees("motd", within=ROW)
    tab.sees("strong keys are not listed", within="main [role=alert]")
    follow(tab, "app/")
    tab.sees("colour", "owner", within="main", without="release")
    go_to(tab, "Flags")
    tab.sees("checkout-limit", "This agent has 5.", within=ROW)
    go_to(tab, "Locks")
    tab.sees("There is no leader", without="held by")
    user.look(tab, "island-locks")
    tab.finish(NO_TOKEN, "status of 500 .*/consensus/locks")
