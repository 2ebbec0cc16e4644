"""Runs a script again with a network, processes, mounts and a folder of its own.

Its end removes all hosts and programs that it has started. It reaches no other machine.
"""

import contextlib
import functools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NoReturn

from .support import LOGS, TIDINGS, call
from .usage import cpu_seconds_of_all

UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
# Patroni waits until the first process has reaped PostgreSQL, which a shell does.
INIT = ["bash", "-c", '"$@"; exit', "init"]
OFFLINE = {"CHECKPOINT_DISABLE": "1", "AWS_EC2_METADATA_DISABLED": "true"}
# "memory" or "disk" in namespaces, "shared" without them, and nothing outside of a run.
PLACE = os.environ.get("HARNESS_PLACE")


@functools.cache
def refusal() -> str:
    """Why this user cannot make namespaces, or nothing."""
    done = subprocess.run([*UNSHARE, "true"], check=False, capture_output=True, text=True)
    return done.stderr.strip() if done.returncode else ""


class Run:
    """This script, started with other arguments. There, it calls `enter`."""

    def __init__(
        self,
        name: str,
        arguments: Sequence[str],
        on_disk: bool = False,
        is_live: bool = True,
        binary: Path = TIDINGS,
    ) -> None:
        self.logs, self.began = Path(LOGS, name), time.monotonic()
        shutil.rmtree(self.logs, ignore_errors=True)
        self.logs.mkdir(parents=True)
        self.folder = tempfile.mkdtemp(prefix="tidings-", dir="/var/tmp")  # /tmp may be in memory
        os.chmod(self.folder, 0o755)  # PostgreSQL does not run as root
        place = "shared" if refusal() else "disk" if on_disk else "memory"
        env = {"HARNESS_PLACE": place, "HARNESS_LOGS": str(self.logs), "PYTHONUNBUFFERED": "1"}
        env["XDG_STATE_HOME"] = f"{self.folder}/state"  # for the default data directories of agents
        script = [sys.executable, str(Path(sys.argv[0]).resolve()), *arguments]
        self.output = self.logs / "output.txt"
        with self.output.open("wb") as output:
            self.process = subprocess.Popen(
                script if refusal() else [*UNSHARE, *INIT, *script],
                cwd=self.folder,
                env={**os.environ, **OFFLINE, **env, "TIDINGS_BIN": str(binary)},
                stdin=subprocess.DEVNULL,
                stdout=None if is_live else output,
                stderr=None if is_live else output,
                process_group=0 if refusal() else None,
            )

    def close(self) -> None:
        if refusal():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)

    def print_logs(self) -> None:
        """The ends of those that were written last."""
        for log in sorted(sorted(self.logs.glob("*.log"), key=os.path.getmtime)[-30:]):
            lines = log.read_text(errors="replace").splitlines()
            print(f"==> {log} <==", *(line[:300] for line in lines[-40:]), sep="\n")


def enter(work: Callable[[], object]) -> NoReturn:
    """Does the work in the folder of the run, whose `bin` comes first in PATH."""
    status = 1
    try:
        if PLACE != "shared":
            call(["ip", "link", "set", "lo", "up"])
        if PLACE == "memory":  # so that the flushes of other programs cannot delay the voters
            call(["mount", "--no-mtab", "-t", "tmpfs", "-o", "mode=755", "tmpfs", Path.cwd()])
            os.chdir(Path.cwd())
        Path("bin").mkdir()
        Path("bin/tidings").symlink_to(TIDINGS)
        os.environ["PATH"] = f"{Path.cwd()}/bin:{os.environ['PATH']}"
        work()
        status = 0
    except SystemExit as end:
        if not isinstance(end.code, str):
            status = end.code or 0
        else:
            traceback.print_exc()
    finally:
        if sys.exception():
            traceback.print_exc()
        if PLACE != "shared":
            print(f"used {cpu_seconds_of_all():.0f} s of CPU", file=sys.stderr)
        sys.stdout.flush()
        os._exit(status)  # an ordinary exit would wait for the threads of clients


def isolated(name: str, work: Callable[[], object], on_disk: bool = False) -> int:
    """Returns the exit code of the work. In the run, this same call does it and never returns."""
    if PLACE:
        enter(work)
    if refusal():
        raise SystemExit(f"FAILED: {name} needs namespaces of its own: {refusal()}")
    with contextlib.closing(Run(name, sys.argv[1:], on_disk)) as run:
        status = run.process.wait()
    if status:
        print(f"the logs are in {run.logs}", file=sys.stderr)
    return status
