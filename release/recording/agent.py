"""An agent of the release that is being recorded."""

import contextlib
import subprocess
from pathlib import Path

from tests.harness.support import free_port, request

# The agent that opens the directory looks for its old peer. No test listens on this address.
HOST = "127.77.0.1"


class Agent:
    def __init__(self, binary: str, data: Path, *flags: str) -> None:
        self.binary, self.data = binary, data
        self.http, self.gossip = f"127.0.0.1:{free_port()}", f"{HOST}:{free_port()}"
        command = [binary, "agent", "--name", data.name, "--data-dir", str(data), *flags]
        command += ["--cluster", "fixture", "--http", self.http, "--bind", self.gossip]
        self.process = subprocess.Popen(command, cwd=data.parent, env={"TIDINGS_DNS": "off"})

    def is_ready(self) -> bool:
        with contextlib.suppress(ConnectionError):
            return bool(request(self.http, "GET", "/readyz")[0] == 200)
        return False

    def run(self, words: str) -> str:
        command = [self.binary, "--http-addr", self.http, *words.split()]
        return subprocess.check_output(command, cwd=self.data.parent, text=True)

    def ask(self, method: str, path: str, body: object = None) -> str:
        status, text = request(self.http, method, path, body)
        if status != 200:
            raise SystemExit(f"{method} {path}: {status} {text}")
        return str(text)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
