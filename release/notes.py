#!/usr/bin/env python3
"""Prints the notes of a release: notes.py VERSION

They list its files, and quote the first part of CHANGELOG.md, which must be about that version.
"""

import re
import subprocess
import sys
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parent.parent
FILES = """\
| file | use |
|---|---|
| `tidings-{version}-linux-ARCH.tar.gz` | the static program, for any Linux, and its notices |
| `tidings_{version}_amd64.deb`, `tidings_{version}_arm64.deb` | Debian and Ubuntu |
| `tidings-{version}-linux-ARCH.oci.tar` | containers: `podman load -i FILE` or `docker load` |
| `tidings-{version}-linux.oci.tar` | both images under one name, for `skopeo copy --all` |

`ARCH` is what `uname -m` prints: `x86_64` or `aarch64`. To check the files that you have, run
`sha256sum --check --ignore-missing SHA256SUMS`. The pages that are named below are in the source,
and under `/usr/share/doc/tidings` in the Debian package.
"""


def git(*words: str) -> str:
    return subprocess.check_output(["git", *words], cwd=CHECKOUT, text=True).strip()


def changes(version: str) -> str:
    """Outside the repository a relative link leads nowhere, so it becomes the name of its page."""
    newest = (CHECKOUT / "CHANGELOG.md").read_text().split("\n## ")[1]
    heading, _, text = newest.partition("\n")
    if heading.split()[0] != version:
        raise SystemExit(f"CHANGELOG.md begins with {heading!r}: expected the version {version}")

    return re.sub(r"\[([^]]+)]\(([^):#]+)(#[^)]*)?\)", r"\1 (`\2`)", text).strip()


def main(version: str) -> None:
    source = f"the commit `{git('rev-parse', 'HEAD')}`"
    if git("status", "--porcelain"):
        source += ", **with changes that are not committed**"
        print("warning: these files will contain changes that are not committed", file=sys.stderr)

    print(f"# Tidings {version}\n\nThese files were built from {source}.\n")
    print(FILES.format(version=version))
    print(f"## Changes\n\n{changes(version)}")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
