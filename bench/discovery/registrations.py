"""Measures how the CPU time of registrations grows with their number."""

import statistics
import time

from systems import Agent, cluster

from tests.harness import wait

FEW, MANY = 200, 2000
PATIENCE = 60  # seconds for all registrations, or all deregistrations


def cost(agent: Agent, requests: list[tuple[str, object]], checks_left: int) -> float:
    """The CPU seconds until the catalog shows the result of the requests."""
    before, begin = agent.cpu_seconds(), time.monotonic()
    for done, (path, body) in enumerate(requests):
        if time.monotonic() - begin > PATIENCE:
            raise SystemExit(f"FAILED: only {done} of {len(requests)} requests in {PATIENCE} s")
        agent.put(path, body)
    # The checks are critical, because nobody reports to them.
    wait("the catalog follows", lambda: len(agent.get("/v1/health/state/critical")) == checks_left)
    return agent.cpu_seconds() - before


def measure(count: int, disk: bool, name: str | None) -> tuple[float, float]:
    ids = [f"service-{number}" for number in range(count)]
    services = [{"ID": id, "Name": name or id, "Port": 80, "Check": {"TTL": "1h"}} for id in ids]
    with cluster("Tidings", 1, disk) as [agent]:
        added = cost(agent, [("/v1/agent/service/register", one) for one in services], count)
        removed = cost(agent, [(f"/v1/agent/service/deregister/{id}", None) for id in ids], 0)
    return added, removed


def main() -> None:
    print(f"""
## Registrations

One client registers services with a TTL check each at a new agent, and then deregisters them. The
table has the agent's CPU time; for {FEW} it is the median of three runs.

| | {FEW} | {MANY:,} | ratio |
|---|--:|--:|--:|""")
    for what, disk, name in [
        ("services, without a data directory", False, None),
        ("services, with a data directory", True, None),
        ("instances of one service, with a data directory", True, "web"),
    ]:
        runs = [measure(FEW, disk, name) for _ in range(3)]
        medians = map(statistics.median, zip(*runs, strict=True))
        verbs = ["register", "deregister"]
        for verb, few, many in zip(verbs, medians, measure(MANY, disk, name), strict=True):
            times = f"{few * 1000:,.0f} ms | {many * 1000:,.0f} ms"
            print(f"| {verb} {what} | {times} | {many / few:.1f} |", flush=True)


if __name__ == "__main__":
    main()
