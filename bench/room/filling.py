"""Fills three agents with keys under a cap on their memory, and times services meanwhile."""

import argparse
import itertools
import os
import re
import shutil
import socket
import statistics
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from provenance import release
from secure_hosts import HTTP_PORT, Member, start_cluster, wait_until_formed

from tests.harness import Agent, Failed, call, isolation, network_of, require, wait
from tests.harness.access import presenting

MIB = 1 << 20
CAP = int(os.environ.get("CAP_MIB", "512")) * MIB
CONNECTIONS = 64
SECONDS_WHILE_FULL = 10
SECONDS_MAX = 400
SIZES = [10, 850, 100_000]
CLUSTERS = ["plain", "setup"]
ANSWER_HEAD = re.compile(rb"content-length: (\d+).*?\r\n\r\n", re.IGNORECASE | re.DOTALL)

INTRODUCTION = f"""# Services beside a writer that fills the keys

Three agents with data directories and the profile `lan` each run under \
`prlimit --data={CAP}`, so an allocation beyond {CAP // MIB} MiB ends the process.
In the cluster `setup`, they have the encryption, signatures, ACLs, audit log, Raft log and store \
of `tidings setup`; in `plain`, none of these.
One client writes new keys with random values at the first agent as fast as it can, on \
{CONNECTIONS} connections, until the agent has refused them for {SECONDS_WHILE_FULL} s.
Meanwhile another client registers services at the same agent, fails their checks, and polls the \
other two agents until both show that.
Then the second agent is killed, and must start again under its cap.

Memory is in MiB. *Calculated* is what the second agent shows for the keyspace, and *measured* is \
the growth of its anonymous resident memory.
A peak is the highest resident memory of any agent, including its program.
design/protocol/state.md#memory explains where writes stop.

Measured with {release()}, on \
{os.cpu_count()} cores that the agents and the clients share.

| cluster | bytes of a value | keys accepted | full after, s | registrations | refused | \
health change, median ms | slowest, ms | calculated | measured | peak | peak of the restart |
|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|"""


class Flood:
    def __init__(self, agent: Member, size: int) -> None:
        self.agent = agent
        self.size = size
        self.numbers = itertools.count()
        self.began = time.monotonic()
        self.full_after: float | None = None
        self.stopped = threading.Event()

    def is_over(self) -> bool:
        end = self.full_after + SECONDS_WHILE_FULL if self.full_after else SECONDS_MAX
        return self.stopped.is_set() or time.monotonic() - self.began > end

    def write(self) -> int:
        """Keeps a write under way on each connection. Returns the number of accepted keys."""
        accepted = 0
        with ExitStack() as stack:
            stack.callback(self.stopped.set)
            with network_of(self.agent.network.pid):
                api = ("127.0.0.1", HTTP_PORT)
                sockets = [socket.create_connection(api, 60) for _ in range(CONNECTIONS)]
            for connection in sockets:
                stack.enter_context(connection).sendall(self.next_write())

            for connection in itertools.cycle(sockets):
                accepted += self.is_accepted(read_answer(connection))
                if self.is_over():
                    break
                connection.sendall(self.next_write())
        return accepted

    def next_write(self) -> bytes:
        head = f"PUT /v1/kv/load/{next(self.numbers)} HTTP/1.1\r\nHost: localhost\r\n"
        for name, value in presenting(self.agent.operator_token).items():
            head += f"{name}: {value}\r\n"
        return f"{head}Content-Length: {self.size}\r\n\r\n".encode() + os.urandom(self.size)

    def is_accepted(self, answer: bytes) -> bool:
        status = int(answer.split(maxsplit=2)[1])
        if b"limit of" in answer:
            self.full_after = self.full_after or time.monotonic() - self.began
        else:
            require(status in (200, 429), f"a write was answered with {answer!r}")
        return status == 200


def read_answer(connection: socket.socket) -> bytes:
    answer = b""
    while part := connection.recv(4096):
        answer += part
        head = ANSWER_HEAD.search(answer)
        if head and len(answer) - head.end() >= int(head[1]):
            return answer
    raise Failed("the agent has closed a connection of the writer")


def memory_mib(agent: Member, field: str) -> float:
    require(agent.process.poll() is None, f"agent {agent.name} has died: see {agent.log}")
    words = Path(f"/proc/{agent.process.pid}/status").read_text().split()
    return int(words[words.index(f"{field}:") + 1]) / 1024


def register(owner: Member, name: str) -> bool:
    service = {"Name": name, "Check": {"TTL": "1h", "Status": "passing"}}
    status, text = owner.send("PUT", "/v1/agent/service/register", service, owner.operator_token)
    if status != 200:
        print(f"{name}: {status} {text}", file=sys.stderr)
    return bool(status == 200)


def time_health_change(owner: Member, readers: list[Member], name: str) -> float:
    """In milliseconds."""
    began = time.monotonic()
    path = f"/v1/agent/check/fail/service:{name}"
    status, text = owner.send("PUT", path, None, owner.operator_token)
    require(status == 200 or "keeps trying" in text, f"{name}: {status} {text}")

    for reader in readers:
        while "critical" not in str(reader.ask("GET", f"/v1/health/checks/{name}")):
            require(time.monotonic() - began < 60, f"{name} does not fail at {reader.name}")
            time.sleep(0.005)
    return (time.monotonic() - began) * 1000


def start(cluster: str, folder: Path) -> list[Member]:
    """Three agents on a bridge, which has the name of their folder."""
    bridge = folder.name
    call(["ip", "link", "add", bridge, "up", "type", "bridge"])
    agents = [Member(f"{bridge}-{number}", f"10.77.0.{number}") for number in (1, 2, 3)]
    for agent in agents:
        agent.wrapper = ["prlimit", f"--data={CAP}"]
        peer = ["peer", "name", "lan", "netns", str(agent.network.pid)]
        call(["ip", "link", "add", agent.name, "up", "master", bridge, "type", "veth", *peer])
        call([*agent.network.inside, "ip", "address", "add", f"{agent.address}/24", "dev", "lan"])
        call([*agent.network.inside, "ip", "link", "set", "lan", "up"])

    if cluster == "setup":
        start_cluster(agents, folder)
        return agents

    for agent in agents:
        flags = [f"--name={agent.name}", f"--join={agents[0].address}:7946", "--plaintext"]
        flags += [f"--bind={agent.address}:7946", f"--data-dir={folder / agent.name}"]
        agent.launch(Agent(agent.name, flags=flags, bare=True).command())
    wait_until_formed(agents, "")
    return agents


def measure(agents: list[Member], size: int) -> str:
    first, second, third = agents
    idle = memory_mib(second, "RssAnon")

    flood = Flood(first, size)
    refused = 0
    delays: list[float] = []
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(flood.write)
        try:
            while not flood.is_over():
                name = f"web{len(delays)}"
                refused += not register(first, name)
                delays.append(time_health_change(first, [second, third], name))
                time.sleep(0.25)
        finally:
            flood.stopped.set()
        keys = writer.result()
    require(flood.full_after is not None, f"no write was refused within {SECONDS_MAX} s")

    def usage(agent: Member, field: str) -> int:
        return int(agent.ask("GET", "/v1/tidings/status")["usage"]["kv"][field])

    def has_all() -> bool:
        return usage(second, "bytes") == usage(first, "bytes")

    wait("the second agent has all keys", has_all, seconds=SECONDS_MAX)
    require("memory_low" in str(second.ask("GET", "/v1/tidings/verdict")), "nothing warns")
    calculated = usage(second, "memory_bytes") / MIB
    measured = memory_mib(second, "RssAnon") - idle
    peak = max(memory_mib(agent, "VmHWM") for agent in agents)

    def has_restarted() -> bool:
        return bool(second.lists_nodes(len(agents), second.operator_token)) and has_all()

    second.process.kill()
    second.process.wait()
    second.launch(second.command)
    wait("the restarted agent has all keys", has_restarted, seconds=SECONDS_MAX)

    times = [flood.full_after, len(delays), refused, statistics.median(delays), max(delays)]
    memory = [calculated, measured, peak, memory_mib(second, "VmHWM")]
    return f"| {' | '.join(f'{cell:,.0f}' for cell in [size, keys, *times, *memory])} |"


def run(clusters: list[str], sizes: list[int]) -> None:
    print(INTRODUCTION)
    for row, (cluster, size) in enumerate(itertools.product(clusters, sizes)):
        folder = Path(f"{cluster}{row}").resolve()
        agents = start(cluster, folder)
        print(f"| `{cluster}` {measure(agents, size)}")

        for agent in agents:
            agent.close()
        shutil.rmtree(folder)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sizes", nargs="*", type=int, default=SIZES, help="bytes of a value")
    parser.add_argument("--only", choices=CLUSTERS, help="one kind of cluster")
    options = parser.parse_args()

    clusters = [options.only] if options.only else CLUSTERS
    run_all = partial(run, clusters, options.sizes)
    sys.exit(isolation.isolated("room", run_all, on_disk=True))


if __name__ == "__main__":
    main()
