"""A signed cluster that is half the previous release loses power, with and without its seeds."""

import json
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path

from tests.harness import TIDINGS, Agent, Cluster, call, wait
from tests.harness.waiting import LONG_PATIENCE

NAMES = "abcdef"
SEEDS = 2  # the first agents, of which each release has one


def check_power_cuts(previous: Path | str) -> None:
    with Cluster() as cluster:
        agents = start(cluster, Path("power").resolve(), previous)
        authors: dict[str, Agent] = {}
        write_everywhere(agents, authors)
        cut_power_twice(agents, authors)

        # Ids are random and decide who bootstraps, so each agent runs each release once.
        for agent in agents:
            agent.stop()
            agent.binary = previous if agent.binary == TIDINGS else TIDINGS
            agent.start()
        cut_power_twice(agents, authors)
    print("ok power: both releases return from power cuts, also without their seeds", flush=True)


def start(cluster: Cluster, folder: Path, previous: Path | str) -> list[Agent]:
    folder.mkdir()
    issues = [f"authority issue {name} --service web" for name in NAMES]
    for words in ["keyring add keyring", "authority init", *issues]:
        call([previous, *words.split()], cwd=folder, stdout=subprocess.DEVNULL)

    signed = f"--signatures require --keyring {folder}/keyring"
    signed += f" --authorities {folder}/authorities.txt"
    for number, name in enumerate(NAMES):
        flags = f"{signed} --certificate {folder}/{name}.cert".split()
        agent = cluster.add(name, *flags, binary=previous if number % 2 else TIDINGS)
        agent.put("/v1/agent/service/register", {"Name": "web"})

    agents = list(cluster.agents.values())
    for agent in agents:
        agent.join = None
        agent.flags += [f"--join={seed.gossip}" for seed in agents[:SEEDS]]
    return agents


def cut_power_twice(agents: list[Agent], authors: dict[str, Agent]) -> None:
    cut_power(agents)
    restore_power(agents)
    write_everywhere(agents, authors)

    cut_power(agents)
    restore_power(agents[SEEDS:])
    write_everywhere(agents[SEEDS:], authors)

    restore_power(agents[:SEEDS])
    write_everywhere(agents, authors)


def cut_power(agents: list[Agent]) -> None:
    # All signals come first, or the later agents would see the earlier ones fail.
    for agent in agents:
        agent.send_signal(signal.SIGKILL)
    for agent in agents:
        agent.kill()


def restore_power(agents: list[Agent]) -> None:
    for agent in agents:
        agent.launch()
    for agent in agents:
        agent.wait_until_ready(LONG_PATIENCE)


def write_everywhere(running: list[Agent], authors: dict[str, Agent]) -> None:
    """The new keys reach all only if the agents form one cluster."""
    for agent in running:
        key = f"key-{len(authors)}"
        agent.put(f"/v1/kv/{key}", key)
        authors[key] = agent

    for agent in running:
        expect_whole(agent, running, authors)


def expect_whole(agent: Agent, running: list[Agent], authors: Mapping[str, Agent]) -> None:
    """The latest keys of an agent that is down may be on no other disk."""

    def missing() -> list[str]:
        members = agent.ask("GET", "/v1/tidings/members")
        alive = {member["name"] for member in members if member["status"] == "alive"}
        status, text = agent.get("/v1/health/service/web?passing")
        offering = {entry["Node"]["Node"] for entry in json.loads(text)} if status == 200 else set()

        keys = [key for key, author in authors.items() if author in running]
        return [
            *(f"the member {other.name}" for other in running if other.name not in alive),
            *(f"the service of {other.name}" for other in running if other.name not in offering),
            *(key for key in keys if agent.get(f"/v1/kv/{key}?raw") != (200, key)),
        ]

    wait(lambda: f"{agent.name} lacks {missing()}", lambda: not missing())
