"""The words with which a page of results says what it has measured."""

import os
import subprocess
from pathlib import Path

from tests.harness import TIDINGS

# The share of the machine that other programs may use before a page warns of them.
QUIET = 0.1


def release(program: Path = TIDINGS) -> str:
    """Asks the program, because it need not be a build of this checkout."""
    _, version, *_ = subprocess.check_output([program, "--version"], text=True).split()
    return f"Tidings {version}"


def conditions(others: float, program: Path = TIDINGS) -> str:
    """`others` is the share of the machine that other programs have used."""
    cores = "cores" if others < QUIET else "busy cores, so times are longer than on idle ones"
    return f"Measured with {release(program)} on {os.cpu_count()} {cores}."
