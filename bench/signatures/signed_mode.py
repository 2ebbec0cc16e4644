"""Measures signatures with real agents. Start it with bench/signatures/run."""

import sys
from collections.abc import Callable
from functools import partial

import changing
import idling
import joining
import migrating
import revoking
import sections
from cells import Faults
from isolation import Failed

PARTS: dict[str, tuple[str, Callable[[bool, Faults], str]]] = {
    "revoke": ("Revoking a member", revoking.section),
    "migrate": ("Turning signatures on", migrating.section),
    "busy": ("A document that keeps changing", changing.section),
    "idle": ("An idle cluster", idling.section),
    "join": ("Joining at once", joining.section),
}
HEAD = """\
# What signatures cost

Real agents with signatures run on one machine, each cluster in a network of its own,
which has no latency unless a section says so. All agents have a keyring and the profile `lan`.
A cell with a range shows the median (minimum–maximum). CPU time is the scheduler's count over all
threads.
"""


def main() -> int:
    options, faults = sections.parse(__doc__, PARTS), Faults()
    print(HEAD, flush=True)
    for part in options.parts or PARTS:
        try:
            title, work = PARTS[part]
            section = sections.measure(title, partial(work, options.quick, faults))
        except Failed as error:
            print(error, file=sys.stderr)
            faults.found = True
            continue
        print(f"## {section}", flush=True)
    return 1 if faults.found else 0


if __name__ == "__main__":
    sys.exit(main())
