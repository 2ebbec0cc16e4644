"""Checks that `make test` can use the dependencies that `make demo` has built."""

import subprocess
import unittest

from .building import CARGO, CHECKOUT

DEMO = "-p tidings-agent -p tidings-features --no-default-features -F tidings-features/agent"


def dependencies(selection: str) -> set[str]:
    """Each with its features."""
    command = [CARGO, "tree", "--locked", "--prefix=none", "--format={p} {f}", *selection.split()]
    lines = subprocess.check_output(command, cwd=CHECKOUT, text=True).splitlines()
    return {line.removesuffix(" (*)") for line in lines if not line.startswith("tidings")}


class Features(unittest.TestCase):
    def test_the_demo_has_the_features_of_the_tests(self) -> None:
        differing = dependencies(f"{DEMO} --edges no-dev") - dependencies("--workspace")
        self.assertEqual(differing, set(), "add what they lack to crates/features/Cargo.toml")
