"""What happens when clients write as fast as they can."""

import asyncio
import json
import subprocess
from pathlib import Path
from time import monotonic

from rig import STORAGE, VALUE, Group, Rig
from table import Table

CLIENTS = 32
SCRIPT = Path(__file__).with_name("writes.lua")
METHOD = """\
`wrk` writes at one of three agents over {clients} connections for {seconds} s, as fast as the
agent answers. It shares the cores with the agents, so the rates are lower bounds. Dropped
packets are `drop_limited` of all agents. A
write is refused if its answer is an error, such as 429, or does not arrive. The last time is
that until all agents have the same fingerprint, which is read every 10 ms."""
RATE, REFUSED = "accepted writes per second", "refused writes"
DROPPED, ALARMS = "packets dropped by the rate limit", "`flood` alarms"
LAG = "from the last write until all have all keys, ms"


async def measure(rig: Rig) -> Table:
    seconds = 1 if rig.quick else 3
    table = Table("A burst of writes", METHOD.format(clients=CLIENTS, seconds=seconds))
    for disk in [True, False]:
        async with rig.cluster("burst", 3, disk) as group:
            for what, value in (await burst(group, seconds)).items():
                table.add(f"{STORAGE[disk]}: {what}", value)
    return table


async def burst(group: Group, seconds: int) -> dict[str, float]:
    options = ["-t1", f"-c{CLIENTS}", f"-d{seconds}s", "--timeout", "10s", "-s", str(SCRIPT)]
    command = ["wrk", *options, f"http://{group.members[0].control}", "--", VALUE]
    output = await asyncio.to_thread(subprocess.check_output, command, text=True)
    ended = monotonic()
    summary = json.loads(output.splitlines()[-1])
    group.written += summary["accepted"]
    if not group.written:
        raise SystemExit(f"FAILED: no write was accepted:\n{output}")
    await group.have_all_keys()
    lag = monotonic() - ended
    statuses = [await member.status() for member in group.members]
    return {
        RATE: summary["accepted"] / summary["seconds"],
        REFUSED: summary["refused"],
        DROPPED: sum(it["drops"].get("drop_limited", 0) for it in statuses),
        ALARMS: sum(alarm["alarm"] == "flood" for it in statuses for alarm in it["alarms"]),
        LAG: 1000 * lag,
    }
