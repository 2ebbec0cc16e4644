"""Measures how long commands pause when an owner of their key is killed, frozen or cut off.

Each owner fails in turn. Clients at all other agents send SET, GET and INCR every 20 ms, and wait
for each reply. The pause of a client is its longest time between two successes of all three.
"""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext

from tests.harness import Host, wait_long
from tests.store.agents import FAULTS, Agents, entrance
from tests.store.workload import Connection, ErrorReply

KEY, SECONDS = "number", 5


def count(host: Host) -> str:
    successes, errors = [time.monotonic()], []
    with closing(Connection(entrance(host))) as connection:
        while time.monotonic() < successes[0] + SECONDS:
            try:
                connection.call("SET", KEY, "0")
                connection.call("GET", KEY)
                connection.call("INCR", KEY)
                successes.append(time.monotonic())
            except ErrorReply as error:
                errors.append(str(error).split()[0])
            time.sleep(0.02)
    pause = max(b - a for a, b in itertools.pairwise([*successes, time.monotonic()]))
    return f"{host} {pause:.2f} s" + (f" ({len(errors)} errors: {errors[0]})" if errors else "")


def measure(agents: Agents, fault: str = "", victim: Host | None = None) -> str:
    wait_long("all members are ready", lambda: agents.is_ready(agents.status()))
    with ThreadPoolExecutor(len(agents.running)) as pool:
        pauses = pool.map(count, [it for it in agents.running if it is not victim])
        time.sleep(1)
        with agents.suffering(fault, [victim]) if victim else nullcontext():
            return ", ".join(pauses)


def main() -> None:
    agents = Agents()
    hosts = {host.name: host for host in agents.hosts}
    owners = agents.hosts[0].ask_agent(f"/v1/tidings/ring/owners/{KEY}")["owners"]
    print(f"no fault: {measure(agents)}")
    for fault, (n, owner) in itertools.product(FAULTS, enumerate(owners, 1)):
        victim = hosts[owner["name"]]
        print(f"{fault} of owner {n}, {victim}: {measure(agents, fault, victim)}")


if __name__ == "__main__":
    main()
