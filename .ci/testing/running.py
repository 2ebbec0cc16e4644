"""Runs test programs in two lanes, while cargo still builds others.

Tests in real time mostly wait, but fail if they are delayed. So one lane runs those programs, one
after the other. The second has the simulations, which get only the CPU time that is left over.
"""

import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections import deque
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from .building import CARGO_TEST, CHECKOUT, Program, environment, packages

LOGS = CHECKOUT / "target/tmp/tests"
CORES = os.cpu_count() or 2
SIMULATIONS = [
    "lab/lab",
    "lab/unit",
    "proto/proto",
    "proto/unit",
    "sim/sim",
    "sim/unit",
    "store/scenarios",
    "tidings/histories",
]
# Most tests of these programs wait for a timer or a process, so more of them fit on a core. But
# on a busy machine they then miss their deadlines sooner, and CI has other work for that time.
THREADS = {} if os.environ.get("CI") else {"agent/agent": 3 * CORES, "tidings/library": 2 * CORES}
# `make check` has run this one.
DONE_BEFORE = "tidy/tidy"
PROGRESS_SECONDS = 30
# As in the crate tidings-sweep.
IS_SOAK = os.environ.get("SOAK", "") not in ["", "0"]
IS_QUICK = not IS_SOAK and os.environ.get("THOROUGH", "") in ["", "0"]
# A program fails if it prints nothing for so long. It prints a line for each test that ends. A
# limit on its whole time would also end one that only gets little CPU time on a busy machine.
SILENCE_SECONDS = 6 * 3600 if IS_SOAK else 20 * 60


@dataclass
class Job:
    name: str
    command: list[str]
    folder: Path
    silence_seconds: float = SILENCE_SECONDS
    has_hung: bool = False
    process: subprocess.Popen[bytes] | None = None
    status: int | None = None
    began: float = 0
    seconds: float = 0
    cpu_seconds: float = 0
    log_bytes: int = 0
    printed: float = 0

    @property
    def log(self) -> Path:
        return LOGS / f"{self.name.replace('/', '-')}.log"

    def start(self) -> None:
        variables = {**environment(), "CARGO_MANIFEST_DIR": str(self.folder)}
        self.began = self.printed = time.monotonic()
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                self.command,
                cwd=self.folder,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,  # so that an interruption also ends the agents of a test
            )

    def kill_if_hung(self) -> None:
        assert self.process
        log_bytes = self.log.stat().st_size
        if log_bytes > self.log_bytes:
            self.log_bytes = log_bytes
            self.printed = time.monotonic()
        elif time.monotonic() - self.printed > self.silence_seconds and not self.has_hung:
            self.has_hung = True
            os.killpg(self.process.pid, signal.SIGKILL)

    def has_ended(self) -> bool:
        assert self.process
        pid, status, usage = os.wait4(self.process.pid, os.WNOHANG)
        if pid:
            self.status = self.process.returncode = os.waitstatus_to_exitcode(status)
            self.seconds = time.monotonic() - self.began
            self.cpu_seconds = usage.ru_utime + usage.ru_stime
        else:
            self.kill_if_hung()
        return bool(pid)

    def skipped(self) -> list[str]:
        output = self.log.read_text(errors="replace")
        return re.findall(r"^test (\S+) \.\.\. ignored, costly$", output, re.MULTILINE)

    def summary(self) -> str:
        verdict = "FAILED" if self.status else "ok"
        if self.has_hung:
            verdict += f", killed because no test has ended for {self.silence_seconds:.0f} s"
        if skipped := self.skipped():
            verdict += f", {len(skipped)} skipped without THOROUGH=1"
        return f"{self.name:20} {self.seconds:4.0f} s, {self.cpu_seconds:4.0f} s of CPU: {verdict}"

    def report(self) -> str:
        """All output after a failure. Otherwise the counts, and what was skipped."""
        lines = self.log.read_text(errors="replace").splitlines()
        if not self.status:
            lines = [line for line in lines if "test result:" in line or "skipped:" in line]
        lines += [f"skipped: {name}" for name in self.skipped()]
        return "\n".join([f"== {self.summary()}", *lines])


class Schedule:
    """In each lane, only the first job runs."""

    def __init__(self) -> None:
        self.real_time: deque[Job] = deque()
        self.simulations: deque[Job] = deque()
        self.ended: list[Job] = []
        self.began = self.reported = time.monotonic()
        self.is_built = threading.Event()
        self.beside_build = threading.Thread(target=self.run_beside_build)

    def __enter__(self) -> Self:
        LOGS.mkdir(parents=True, exist_ok=True)
        self.beside_build.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_built.set()
        self.beside_build.join()
        for job in [*self.real_time, *self.simulations]:
            if job.process:
                os.killpg(job.process.pid, signal.SIGKILL)

    def add(self, program: Program, filters: tuple[str, ...]) -> None:
        if program.name == DONE_BEFORE:
            return

        folder = CHECKOUT / "crates" / program.crate
        command = [str(program.executable), *filters]
        if program.name in THREADS and "RUST_TEST_THREADS" not in os.environ:
            command += ["--test-threads", str(THREADS[program.name])]
        # A test that reads a changed page runs even if it is costly.
        if filters or not IS_QUICK:
            command += subprocess.check_output([CHECKOUT / ".ci/costly"], text=True).split()

        if program.name in SIMULATIONS:
            command = ["nice", "-n", "19", *command]
            self.simulations.append(Job(program.name, command, folder))
        else:
            self.real_time.append(Job(program.name, command, folder))

    def add_doctests(self, crates: list[str] | None) -> None:
        command = [*CARGO_TEST, *packages(crates), "--doc", "--no-fail-fast"]
        self.real_time.append(Job("doctests", command, CHECKOUT))

    def finish(self) -> None:
        """Call this when the build has ended. Exits if a test has failed."""
        built = time.monotonic() - self.began
        self.is_built.set()
        self.beside_build.join()
        self.run_all()

        seconds = time.monotonic() - self.began
        summaries = [job.summary() for job in self.ended] or ["The changes affect no other test."]
        print(f"\nAfter {seconds:.0f} s, with a build of {built:.0f} s:", *summaries, sep="\n")
        if failed := [job.name for job in self.ended if job.status]:
            sys.exit(f"FAILED: {', '.join(failed)}; the logs are in {LOGS}")

    def run_beside_build(self) -> None:
        while not self.is_built.wait(0.1):
            self.advance()

    def run_all(self) -> None:
        while self.real_time or self.simulations:
            self.advance()
            time.sleep(0.05)

    def advance(self) -> None:
        for lane in [self.real_time, self.simulations]:
            if lane and lane[0].process and lane[0].has_ended():
                self.ended.append(lane.popleft())
                print(self.ended[-1].report(), flush=True)
                self.reported = time.monotonic()
            if lane and not lane[0].process:
                lane[0].start()

        running = [lane[0].name for lane in [self.real_time, self.simulations] if lane]
        if running and time.monotonic() - self.reported > PROGRESS_SECONDS:
            self.reported = time.monotonic()
            print(f"   after {self.reported - self.began:.0f} s: {', '.join(running)}", flush=True)
