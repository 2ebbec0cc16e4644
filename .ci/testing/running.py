"""Runs test programs in two lanes, while cargo still builds others.

Tests in real time mostly wait, but fail if they are delayed. So one lane runs those programs, one
after the other. The second has the simulations, which get only the CPU time that is left over.
"""

import os
import signal
import subprocess
import sys
import threading
import time
from collections import deque
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from .building import CARGO_TEST, CHECKOUT, Program, environment
from .sizes import left_out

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
# The only simulation with a limit in real time. It runs last, and alone.
TIMED = ("sim/sim", "a_thousand_idle_nodes_run_fast")
# `make check` has run this one.
DONE_BEFORE = "tidy/tidy"
PROGRESS_SECONDS = 30


@dataclass
class Job:
    name: str
    command: list[str]
    folder: Path
    skipped: list[str] = field(default_factory=list)
    process: subprocess.Popen[bytes] | None = None
    status: int | None = None
    began: float = 0
    seconds: float = 0
    cpu_seconds: float = 0

    @property
    def log(self) -> Path:
        return LOGS / f"{self.name.replace('/', '-')}.log"

    def start(self) -> None:
        variables = {**environment(), "CARGO_MANIFEST_DIR": str(self.folder)}
        self.began = time.monotonic()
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

    def has_ended(self) -> bool:
        assert self.process
        pid, status, usage = os.wait4(self.process.pid, os.WNOHANG)
        if pid:
            self.status = self.process.returncode = os.waitstatus_to_exitcode(status)
            self.seconds = time.monotonic() - self.began
            self.cpu_seconds = usage.ru_utime + usage.ru_stime
        return bool(pid)

    def summary(self) -> str:
        verdict = "FAILED" if self.status else "ok"
        if self.skipped:
            verdict += f", {len(self.skipped)} skipped without THOROUGH=1"
        return f"{self.name:20} {self.seconds:4.0f} s, {self.cpu_seconds:4.0f} s of CPU: {verdict}"

    def report(self) -> str:
        """All output after a failure. Otherwise the counts, and what was skipped."""
        lines = self.log.read_text(errors="replace").splitlines()
        if not self.status:
            lines = [line for line in lines if "test result:" in line or "skipped:" in line]
        lines += [f"skipped: {name}" for name in self.skipped]
        return "\n".join([f"== {self.summary()}", *lines])


class Schedule:
    """In each lane, only the first job runs."""

    def __init__(self) -> None:
        self.real_time: deque[Job] = deque()
        self.simulations: deque[Job] = deque()
        self.timed: Job | None = None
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
        if program.name == TIMED[0] and not filters:
            self.timed = Job("sim/timed", [*command, TIMED[1]], folder)
            command += ["--skip", TIMED[1]]

        skipped = [] if filters else left_out(program)
        command += [f"--skip={name}" for name in skipped]

        if program.name in SIMULATIONS:
            command = ["nice", "-n", "19", *command]
            self.simulations.append(Job(program.name, command, folder, skipped))
        else:
            self.real_time.append(Job(program.name, command, folder, skipped))

    def add_doctests(self) -> None:
        self.real_time.append(Job("doctests", [*CARGO_TEST, "--doc", "--no-fail-fast"], CHECKOUT))

    def finish(self) -> None:
        """Call this when the build has ended. Exits if a test has failed."""
        built = time.monotonic() - self.began
        self.is_built.set()
        self.beside_build.join()
        self.run_all()
        if self.timed:
            self.real_time.append(self.timed)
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
