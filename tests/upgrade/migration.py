"""A store of the previous release without linearizable slots gets them, and loses nothing."""

from pathlib import Path

from tests.harness import TIDINGS, Agent, Cluster, require, wait

KEYS = [f"/v1/tidings/store/key{number}" for number in range(50)]
COMMIT = "ring commit --linearizable"


def check_migration(previous: Path | str) -> None:
    stop_a_rolling_upgrade(previous, "--ordering=false")
    for switch in ["--ordering=false", "--linearizable=false"]:
        upgrade_two_together(previous, switch)
    print("ok migration: a weaker store becomes linearizable, and keeps its keys", flush=True)


def stop_a_rolling_upgrade(previous: Path | str, switch: str) -> None:
    with Cluster() as cluster:
        a, b, c = start(cluster, previous, switch)
        a.stop()
        a.binary = TIDINGS
        a.launch()
        wait("it names the commit", lambda: COMMIT in a.get("/readyz")[1])
        require(COMMIT in a.attempt("status").stdout, "the status does not name the commit")
        require(a.get(KEYS[0])[0] == 503, "it serves a store that is not linearizable")

        # The others go on, and the upgraded member has to get what it misses.
        write(b, "new")
        require(not is_linearizable(b), "the ring has changed without the operator")
        b.run(COMMIT)
        a.wait_until_ready()
        c.stop()
        expect(a, "new")


def upgrade_two_together(previous: Path | str, switch: str) -> None:
    with Cluster() as cluster:
        a, b, c = start(cluster, previous, switch)
        cluster.kill("abc")
        for agent in (a, b, c):
            agent.binary = TIDINGS

        a.launch()
        b.start()
        expect(b, "old")
        write(b, "new")
        c.start()
        a.stop()
        expect(c, "new")


def start(cluster: Cluster, previous: Path | str, switch: str) -> list[Agent]:
    agents = [cluster.add(name, "--voter", "--store", binary=previous) for name in "abc"]
    for words in ["status --wait", "consensus init a b c", f"ring commit {switch}"]:
        agents[0].run(words)
    require(not is_linearizable(agents[0]), f"{switch} has no effect")
    write(agents[0], "old")
    return agents


def is_linearizable(agent: Agent) -> bool:
    return bool(agent.ask("GET", "/v1/tidings/ring")["linearizable"])


def write(agent: Agent, value: str) -> None:
    for key in KEYS:
        agent.put(key, value)


def expect(agent: Agent, value: str) -> None:
    wait(f"{agent.name} has all keys", lambda: all(agent.get(it) == (200, value) for it in KEYS))
    require(is_linearizable(agent), f"{agent.name} serves a store that is not linearizable")
