"""Measures signatures with real agents. Start it with bench/signatures/run."""

import argparse
import datetime
import os
import sys
import textwrap
from collections.abc import Callable
from pathlib import Path

import idling
import joining
import migrating
import predict
import revoking
from cells import Faults
from isolation import Failed

PARTS: dict[str, tuple[str, Callable[[bool, Faults], str]]] = {
    "revoke": ("Revoking a member", revoking.section),
    "migrate": ("Turning signatures on", migrating.section),
    "idle": ("An idle cluster", idling.section),
    "join": ("Joining at once", joining.section),
}
HEAD = """\
# What signatures cost

`make bench-signatures` writes this page. It runs real agents with
[signatures](../operating/signatures.md) on one machine, each cluster on the loopback of its own
network namespace, which has no latency. All agents have a keyring and the profile `lan`.
A cell with a range shows the median (minimum–maximum). CPU time is the scheduler's count over all
threads.
"""


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"some of {', '.join(PARTS)}")
    output = parser.add_mutually_exclusive_group()
    output.add_argument("--page", type=Path, help="replaces the sections of these parts there")
    output.add_argument("--quick", action="store_true", help="only tries it, with a few agents")
    options = parser.parse_args()
    if unknown := [part for part in options.parts if part not in PARTS]:
        parser.error(f"PART {unknown[0]!r}: expected one of {', '.join(PARTS)}")
    return options


def jiffies() -> tuple[float, float]:
    """Those of the machine, and those that other programs have used."""
    total, idle = predict.cpu()
    own = sum(os.times()[:4]) * os.sysconf("SC_CLK_TCK")  # with the children that have ended
    return total, total - idle - own


def measure(part: str, quick: bool, faults: Faults) -> str:
    title, section = PARTS[part]
    before = jiffies()
    table, *method = section(quick, faults).split("\n\n")
    total, others = (now - then for now, then in zip(jiffies(), before, strict=True))
    method.append(
        f"Measured on {datetime.date.today()}, on a machine with {os.cpu_count()} cores. "
        f"Other programs used {max(0, others / total):.0%} of it."
    )
    paragraphs = [textwrap.fill(it.strip(), 120, break_on_hyphens=False) for it in method]
    return "\n\n".join([title, table, *paragraphs]) + "\n"


def replace_section(page: Path, section: str) -> None:
    earlier = page.read_text().split("\n## ")[1:] if page.exists() else []
    sections = {text.partition("\n")[0]: text for text in [*earlier, section]}
    ordered = [sections[title] for title, _ in PARTS.values() if title in sections]
    page.write_text("\n## ".join([HEAD, *ordered]))


def main() -> int:
    options, faults = parse(), Faults()
    for part in options.parts or PARTS:
        try:
            section = measure(part, options.quick, faults)
        except Failed as error:
            print(error, file=sys.stderr)
            faults.found = True
            continue
        print(f"## {section}", flush=True)
        if options.page:
            replace_section(options.page, section)
    return 1 if faults.found else 0


if __name__ == "__main__":
    sys.exit(main())
