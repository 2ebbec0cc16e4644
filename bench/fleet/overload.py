"""The parts `slow`, `starved` and `frozen`: whether a fleet gets over a lack of CPU time."""

import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from functools import partial
from pathlib import Path

import cold_start
import fleets
import metering
import router
from figures import Figures
from provenance import release
from secure_hosts import Member, start_cluster

from tests.harness import TIDINGS, require, usage

SLOW_PROBES = {"probe_period": "20s", "probe_timeout": "15s"}
SETTLING_SECONDS = 15
STARVED_SECONDS = 60
RIVALS = 4
WATCHED_SECONDS = 45
FREEZES = 12
FREEZE_SECONDS = 10
THAW_SECONDS = 0.1


def slow(quick: bool) -> str:
    size = 20 if quick else 150
    probes = {"default probes": {}, "slow probes": SLOW_PROBES}
    figures = Figures(*probes)
    for number, (column, gossip) in enumerate(probes.items()):
        with fleets.hosts(f"slow{number}", size) as members:
            rows = cold_start.measure(members, partial(cold_start.prepare_tidings, gossip=gossip))
            figures.add("CPU time of all agents, s", column, costs(members)["seconds"])
            figures.add(cold_start.INCOMPLETE, column, rows[cold_start.INCOMPLETE])
            figures.add("reports of a suspicion", column, reports(members, "suspect"))

    return f"""{figures}

{size} agents start as in the part `start`. Slow probes have a `probe_period` of
{SLOW_PROBES["probe_period"]} and a `probe_timeout` of {SLOW_PROBES["probe_timeout"]}.
"""


def starved(quick: bool) -> str:
    size = 10 if quick else 100
    figures = Figures("Tidings")
    with fleets.tidings("starved", size) as members:
        read = partial(costs, members)
        core = confine(members)
        time.sleep(SETTLING_SECONDS)
        needed = metering.growth(read, partial(time.sleep, 10)).rate("seconds")
        got = metering.growth(read, partial(occupy, core)).rate("seconds")

        calm_after = 0
        for second in range(1, WATCHED_SECONDS + 1):
            used = metering.growth(read, partial(time.sleep, 1))
            if used.amounts["reports"] or used.rate("seconds") > 2 * needed:
                calm_after = second

        figures.add("share of a core that the idle fleet needs", "Tidings", needed)
        figures.add("share that it gets while it is starved", "Tidings", got)
        figures.add("calm afterwards within, s", "Tidings", calm_after)
        figures.add("reports of a failure", "Tidings", reports(members, "failed"))

    return f"""{figures}

{size} idle agents share one core, which {RIVALS} processes with a higher priority occupy for
{STARVED_SECONDS} s. The fleet is then watched for {WATCHED_SECONDS} s. It is calm once no member
changes its status any more, and it uses at most twice the CPU time that it needs when idle.
"""


def frozen(quick: bool) -> str:
    size = 10 if quick else 100
    binaries = [TIDINGS, *([Path(other)] if (other := os.environ.get("OTHER_BIN")) else [])]
    figures = Figures(*map(release, binaries))
    for number, binary in enumerate(binaries):
        with fleets.hosts(f"frozen{number}", size) as members:
            for member, services in cold_start.definitions(members).items():
                file = Path(f"{member.name}.json").resolve()
                file.write_text(json.dumps({"services": services}))
                member.settings = {"services": str(file)}
            start_cluster(members, Path(f"frozen{number}"), binary)
            time.sleep(SETTLING_SECONDS)

            victims = members[size * 7 // 10 :]
            used = metering.growth(partial(costs, members), partial(freeze, victims))
            figures.add("bytes/s of an agent", release(binary), used.rate("bytes") / size)
            figures.add("CPU ms/s of an agent", release(binary), used.rate("seconds") * 1000 / size)

    return f"""{figures}

Three tenths of {size} agents are stopped for {FREEZE_SECONDS} s and run for {THAW_SECONDS} s,
{FREEZES} times in a row. Each agent has {cold_start.PER_HOST} instances. On few cores, most of the
stopped ones get too little CPU time to refute in each round. Their three returns that are not
damped then spread over the whole run.
"""


def costs(members: list[Member]) -> Mapping[str, float]:
    return {
        "seconds": sum(usage.cpu_seconds(member.process.pid) for member in members),
        "bytes": router.counters()["sent"]["bytes"],
        "reports": reports(members, "suspect|refute|failed"),
    }


def reports(members: list[Member], changes: str) -> int:
    """How often the logs name one of these changes of a member."""
    return sum(len(re.findall(rf" ({changes}) name=", it.log.read_text())) for it in members)


def confine(members: list[Member]) -> int:
    """Moves all threads to one core and to the lowest priority, and returns that core."""
    core = min(os.sched_getaffinity(0))
    for member in members:
        for thread in Path(f"/proc/{member.process.pid}/task").iterdir():
            os.sched_setaffinity(int(thread.name), [core])
            os.setpriority(os.PRIO_PROCESS, int(thread.name), 19)
    return core


def occupy(core: int) -> None:
    loop = f"""
import os, time
os.sched_setaffinity(0, [{core}])
os.setpriority(os.PRIO_PROCESS, 0, -20)
end = time.monotonic() + {STARVED_SECONDS}
while time.monotonic() < end: pass
"""
    for process in [subprocess.Popen([sys.executable, "-c", loop]) for _ in range(RIVALS)]:
        require(process.wait() == 0, "a process could not occupy the core")


def freeze(victims: list[Member]) -> None:
    for _ in range(FREEZES):
        for order, seconds in [(signal.SIGSTOP, FREEZE_SECONDS), (signal.SIGCONT, THAW_SECONDS)]:
            for victim in victims:
                victim.process.send_signal(order)
            time.sleep(seconds)
