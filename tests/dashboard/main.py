"""Runs the tests on loopback, and at the same time those of a cluster in its own namespaces."""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from tests.harness.hosts import logs, require
from tests.harness.support import INSTALLED, TIDINGS, call, skip

from . import access, browser, editing, first_steps, names, outage, ring
from .user import User

Part = Callable[[User], None]
ON_LOOPBACK: dict[str, Part] = {
    "first-steps": first_steps.test,
    "access": access.test,
    "editing": editing.test,
    "names": names.test,
    "ring": ring.test,
}
ISOLATE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]


def run(parts: dict[str, Part], pictures: Path | None) -> None:
    with browser.started() as chromium:
        for name, test in parts.items():
            began = time.monotonic()
            with User(chromium, pictures) as user:
                test(user)
            print(f"dashboard: {name} passed in {time.monotonic() - began:.0f} s", flush=True)


def run_isolated(pictures: Path | None) -> None:
    """The end of this process removes all hosts and programs."""
    # Memory, so that the flushes of other programs cannot delay the voters.
    call(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", Path.cwd()])
    os.chdir(Path.cwd())
    shutil.rmtree(logs(), ignore_errors=True)
    logs().mkdir(parents=True)
    Path("bin").mkdir()
    Path("bin/tidings").symlink_to(TIDINGS)
    os.environ["PATH"] = f"{Path.cwd()}/bin:{os.environ['PATH']}"
    # Chromium aborts its requests when an address appears, as those of IPv6 do by themselves.
    if (setting := Path("/proc/sys/net/ipv6/conf/default/disable_ipv6")).exists():
        setting.write_text("1")
    run({"outage": outage.test}, pictures)


def start_isolated(directory: Path, pictures: Path | None) -> subprocess.Popen[bytes] | None:
    allowed = subprocess.run([*ISOLATE, "true"], check=False, capture_output=True, text=True)
    if allowed.returncode:
        skip(f"the outage needs namespaces of its own: {allowed.stderr.strip()}")
        return None
    directory.mkdir()
    command = [*ISOLATE, sys.executable, "-m", "tests.dashboard.main", "--isolated"]
    command += [str(pictures)] if pictures else []
    env = {**os.environ, "TIDINGS_BIN": str(Path(TIDINGS).resolve())}
    return subprocess.Popen(command, cwd=directory, env=env)


def main() -> None:
    parts = [*ON_LOOPBACK, "outage"]
    parser = argparse.ArgumentParser(description="Tests the dashboard in headless Chromium.")
    parser.add_argument("pictures", nargs="?", type=lambda path: Path(path).resolve())
    parser.add_argument("--only", action="append", choices=parts, help="runs only this part")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.isolated:
        return run_isolated(options.pictures)
    chosen = options.only or parts
    INSTALLED.mkdir(parents=True, exist_ok=True)
    browser.install()
    with tempfile.TemporaryDirectory() as directory:
        place = Path(directory, "dashboard")
        isolated = start_isolated(place, options.pictures) if "outage" in chosen else None
        try:
            run({name: it for name, it in ON_LOOPBACK.items() if name in chosen}, options.pictures)
            require(not isolated or isolated.wait() == 0, "the outage; the reason stands above")
        finally:
            if isolated:
                isolated.kill()
                isolated.wait()
    print("the dashboard works")


if __name__ == "__main__":
    main()
