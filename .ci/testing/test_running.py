"""Checks the time limit of a test program, and which ignored tests a thorough run includes."""

import subprocess
import time
import unittest

from .building import CHECKOUT
from .running import LOGS, Job


class Running(unittest.TestCase):
    def test_a_program_that_hangs_is_killed_and_fails(self) -> None:
        LOGS.mkdir(parents=True, exist_ok=True)
        job = Job("runner/hanging", ["sleep", "60"], CHECKOUT, silence_seconds=0.1)
        job.start()
        while not job.has_ended():
            time.sleep(0.05)

        self.assertIn("FAILED, killed because no test has ended", job.summary())

    def test_a_thorough_run_includes_only_the_costly_ones_of_the_ignored_tests(self) -> None:
        flags = subprocess.check_output([CHECKOUT / ".ci/costly"], text=True).split()

        self.assertIn("--include-ignored", flags)
        self.assertIn("--skip=write_the_page", flags)
        self.assertNotIn("--skip=a_planted_missing_flush_is_found", flags)
