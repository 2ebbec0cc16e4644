"""The view of the ring follows the store from its first layout through a failure."""

from tests.harness import wait_long

from .user import ROW, User, go_to, shows_the_verdict


def test(user: User) -> None:
    first = user.agent("s1", "--voter", "--store")
    here = f"--http-addr {first.http}"
    tab = user.visit(first.http)
    tab.sees("Locks", without="Store", within=".top")
    wait_long("the Raft log begins", lambda: user.shell(f"tidings consensus init s1 {here}")[0])
    wait_long("the ring begins", lambda: user.shell(f"tidings ring commit {here}")[0])
    go_to(tab, "Store")
    tab.sees("Every partition has a quorum.", "Each key has one replica", "1,024 partitions")
    second = user.agent("s2", "--store", join=first)
    tab.sees("Agents that can join", "s2")
    wait_long("s2 joins", lambda: user.shell(f"tidings ring commit {here}")[0])
    tab.sees("Each key has 2 replicas", without="Agents that can join")
    second.stop(9)
    tab.sees("1,024 of 1,024 partitions have no quorum.", "s2 does not answer")
    tab.sees("have no quorum. The ring is in epoch", without="Each key has")
    tab.sees("Critical", "s2 is down, so the store has stopped.", within="#verdict.bad")
    user.look(tab, "ring")
    tab.fill("#search", "S2")
    tab.until("the search finds s2", lambda: tab.texts(f"{ROW} .name") == ["s2"])
    go_to(tab, "Members")
    tab.sees("s2 failed store", "s1 alive leader voter store", within="main")
    tab.click("#verdict a[href='#/']")
    shows_the_verdict(tab, first)
    tab.sees("The leader is s1.", "Store 1 of 2 members answered", within="#tiles")
    tab.click("#open summary")
    tab.sees("store no quorum began", within="#open li", without="What to do")
    user.look(tab, "store-down")
    second.start()
    tab.until("the alarm ends", lambda: "store_no_quorum" not in tab.text("#open"))
    tab.click("#ended summary")
    tab.sees("store no quorum … to … ended", within="#ended li", without="What to do")
    shows_the_verdict(tab, first)
    tab.sees("Store 2 of 2 members answered", within="#tiles", without="Sites")
    user.look(tab, "store-back")
    tab.finish()
