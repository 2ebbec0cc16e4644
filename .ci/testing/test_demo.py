"""Checks that `make demo` keeps the parts of an earlier build. It runs after `make test`."""

import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from .building import CHECKOUT

PROGRAM = "target/debug/tidings"


def cargo_arguments(folder: Path, *feature: str) -> str:
    command = [str(CHECKOUT / ".ci/build-demo"), *feature]
    variables = {**os.environ, "CARGO": "echo"}
    return subprocess.check_output(command, cwd=folder, env=variables, text=True)


def features_after(hidden: str | None, *feature: str) -> set[str]:
    """The earlier program, if there is one, has the real help without the hidden commands."""
    with tempfile.TemporaryDirectory() as folder:
        earlier = Path(folder, PROGRAM)
        if hidden is not None:
            earlier.parent.mkdir(parents=True)
            real = CHECKOUT / PROGRAM
            earlier.write_text(f'#!/bin/sh\n"{real}" "$@" | grep -v -E "^  ({hidden}) "\n')
            earlier.chmod(0o755)

        return set(re.findall(r"tidings-agent/(\w+)", cargo_arguments(Path(folder), *feature)))


class Demo(unittest.TestCase):
    def test_a_first_build_has_only_the_part_that_is_asked_for(self) -> None:
        self.assertEqual(features_after(None), set())
        self.assertEqual(features_after(None, "lab"), {"lab"})

    def test_a_later_build_keeps_the_parts_of_an_earlier_one(self) -> None:
        self.assertEqual(features_after("setup|consensus|store|sites"), {"lab"})
        self.assertEqual(features_after("setup|sim|store|sites", "lab"), {"consensus", "lab"})
        self.assertEqual(features_after("setup|sim"), {"consensus", "store", "sites"})

    def test_the_whole_program_of_the_tests_stays(self) -> None:
        self.assertIn("--profile test --workspace", cargo_arguments(CHECKOUT, "lab"))
