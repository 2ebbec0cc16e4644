#!/usr/bin/env python3
"""Prints the licence notices of everything that is linked into the agent: notices.py TARGET."""

import json
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

NOTICE = re.compile(
    r"(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.(rs|c|h)$)", re.IGNORECASE
)
GLIBC = [Path("/usr/share/doc/libc6/copyright"), Path("/usr/share/common-licenses/LGPL-2.1")]
DASHBOARD_LIBRARIES = Path("crates/agent/src/http/ui/site/vendor")
OWN = [Path("LICENSE-MIT"), Path("LICENSE-APACHE")]


def output(command: str) -> str:
    return subprocess.check_output(command.split(), text=True)


def components(target: str) -> Iterator[tuple[str, list[Path]]]:
    """The name of each component, and the files with its notices."""
    yield "Tidings (MIT OR Apache-2.0)", OWN
    yield "The Rust standard library, by The Rust Project Developers (Apache-2.0)", OWN[1:]
    yield "The GNU C Library (LGPL-2.1-or-later)", GLIBC
    for file in sorted(DASHBOARD_LIBRARIES.glob("LICENSE-*")):
        yield f"{file.name.removeprefix('LICENSE-')}, in the dashboard", [file]
    edges = "--edges normal,no-proc-macro --prefix none"
    tree = output(f"cargo tree --locked -p tidings-agent --target {target} {edges}")
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    metadata = output(f"cargo metadata --locked --format-version 1 --filter-platform {target}")
    for crate in json.loads(metadata)["packages"]:
        name = f"{crate['name']} v{crate['version']}"
        if crate["source"] and name in linked:
            files = Path(crate["manifest_path"]).parent.rglob("*")
            notices = sorted(it for it in files if it.is_file() and NOTICE.match(it.name))
            if not notices:
                raise SystemExit(f"{name} has no licence file")
            yield f"{name} ({crate['license']})", notices


def main(target: str) -> None:
    users = defaultdict(list)
    for name, files in components(target):
        for file in files:
            users[file.read_text(encoding="utf-8").strip()].append(name)
    for text, names in users.items():
        print("=" * 80, *dict.fromkeys(names), "=" * 80, text, "", sep="\n")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
