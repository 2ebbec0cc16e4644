"""Says which tests the quick size leaves out."""

import os
import subprocess
import sys
import tomllib

from .building import CHECKOUT, Program

LIST = ".ci/thorough.toml"


def is_quick() -> bool:
    """As in the crate tidings-sweep."""
    return all(os.environ.get(name, "") in ["", "0"] for name in ["THOROUGH", "SOAK"])


def left_out(program: Program) -> list[str]:
    """Exits in every size if the list is out of date, so that CI notices a renamed test."""
    listed: list[str] = tomllib.loads((CHECKOUT / LIST).read_text()).get(program.name, [])
    if not listed:
        return []

    tests = subprocess.check_output([program.executable, "--list"], text=True).splitlines()
    for name in listed:
        if [test for test in tests if name in test] != [f"{name}: test"]:
            sys.exit(f"FAILED: {LIST} has {name}: expected exactly one test of {program.name}")
    return listed if is_quick() else []
