"""Runs commands on a pseudo-terminal, because only there does `tidings` confirm a write."""

import os
import re
import subprocess

from tests.harness import LONG_PATIENCE

END = "exit code of the command: "
# Programs in the background keep the terminal open, so a line has to mark the end of the output.
SCRIPT = f'timeout --foreground {LONG_PATIENCE} bash -c "$1"; echo "{END}$?"'
ESCAPES = re.compile(r"\x1b\[[\d;]*[Km]")


class Terminal:
    def __init__(self) -> None:
        screen, self.device = os.openpty()
        self.screen = os.fdopen(screen, newline="\r\n", encoding="utf-8")

    def run(self, command: str) -> tuple[int, str]:
        """Returns the exit code, and the text that stays on the screen."""
        output = ""
        with subprocess.Popen(
            ["sh", "-c", SCRIPT, "sh", command],
            env={**os.environ, "TERM": "xterm"},
            stdin=subprocess.DEVNULL,
            stdout=self.device,
            stderr=self.device,
        ):
            while END not in output:
                output += self.read_line()

        printed, _, code = output.partition(END)
        return int(code), printed

    def read_line(self) -> str:
        line = self.screen.readline().removesuffix("\r\n")

        # A progress bar returns to the start of its line, and is overwritten.
        visible = line.rpartition("\r")[2]
        return ESCAPES.sub("", visible) + "\n"
