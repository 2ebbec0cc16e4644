#!/usr/bin/env python3
"""Updates the section "The latest run" of docs/results/serf.md with the records in these files.

  bench/page.py docs/results/serf.md bench/results/FILE.jsonl
"""
import datetime
import json
import pathlib
import sys

from compare import cell, judge, lines

LATEST, EARLIER = "## The latest run\n", "## The run of "

# The names that the page gives to the rows of compare.py. The README's table looks them up.
NAMES = {
    "idle CPU, ms/s per agent": "idle CPU per agent, ms/s",
    "idle RSS, MiB": "RSS, MiB",
    "idle PSS, MiB": "PSS, MiB",
    "idle UDP, B/s per agent": "idle UDP with headers, B/s per node",
    "join at once, all know all, s": "all join one seed at once, all list all, s",
    "event at all, ms": "event at all, ms",
    "kill -9 known to all, s": "`kill -9`: all report, s",
}


def section(records, day, old):
    """Rows that were not measured again stay as they are in the old section."""
    rows = {tuple(line.split(" | ")[:2]): line for line in old.splitlines() if line.startswith("|")}
    for name, nodes, theirs, ours, row in lines(records):
        if name in NAMES and theirs and ours:
            ratio, _, _ = judge(row._replace(ratio=None), theirs, ours)
            key = ("| %d" % nodes, NAMES[name])
            rows[key] = " | ".join([*key, cell(theirs), cell(ours), ratio, day]) + " |"
    return LATEST + "\n`make bench-readme` measures these rows.\n\n" + "\n".join(rows.values()) + "\n\n"


def main(page, *files):
    records = [json.loads(line) for file in files for line in file.read_text().splitlines()]
    day = datetime.date.fromtimestamp(files[-1].stat().st_mtime).isoformat()
    old = page.read_text()
    start, end = old.index(LATEST), old.index(EARLIER)
    page.write_text(old[:start] + section(records, day, old[start:end]) + old[end:])


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(*map(pathlib.Path, sys.argv[1:]))
