#!/usr/bin/env python3
"""Writes the records in these files into the table of bench/cluster/results.md.

  bench/page.py bench/cluster/results.md bench/results/FILE.jsonl

Rows that were not measured again stay as they are, with their releases.
"""
import json
import pathlib
import sys

from compare import ROWS, cell, judge, lines

RULE = "|---:|---|---|---|---:|---|\n"


def place(cells):
    """The size of the README comes first. Within a size, rows have the order of compare.py."""
    nodes, name = int(cells[0]), cells[1]
    # A name may begin with a variant, so the longest matching end identifies the row.
    row = max((row for row in ROWS if name.endswith(row.text)), key=lambda row: len(row.text))
    return nodes != 100, nodes, ROWS.index(row), len(name), name


def table(records, release, old):
    rows = {tuple(cells[:2]): cells for cells in (line[2:-2].split(" | ") for line in old.splitlines())}
    for name, nodes, theirs, ours, row in lines(records):
        key = (str(nodes), name)
        # A run of Tidings alone does not replace a comparison.
        if ours and (theirs or key not in rows or rows[key][2] == cell([])):
            ratio, _, _ = judge(row._replace(ratio=None), theirs, ours)
            rows[key] = [*key, cell(theirs), cell(ours), ratio, release]
    return "\n".join("| %s |" % " | ".join(cells) for cells in sorted(rows.values(), key=place))


def main(page, *files):
    records = [json.loads(line) for file in files for line in file.read_text().splitlines()]
    release = ", ".join(sorted({record["release"] for record in records if "release" in record}))
    before, rest = page.read_text().split(RULE)
    old, after = rest.split("\n\n", 1)
    page.write_text(before + RULE + table(records, release, old) + "\n\n" + after)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(*map(pathlib.Path, sys.argv[1:]))
