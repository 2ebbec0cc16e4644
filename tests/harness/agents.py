"""Real agents, on loopback or on hosts."""

import itertools
import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from .hosts import Host
from .support import TIDINGS, Process, free_port, request
from .waiting import LONG_PATIENCE, PATIENCE, Failed, require, wait

# Where clients share the machine, their starts must not stall an agent.
PREFERRED = ["nice", "-n", "-5"]
NUMBERS = itertools.count(1)


class Agent:
    """Each further keyword is a flag, such as `data_dir`, and None leaves that flag out.

    On loopback, the defaults are free ports, a new data directory and the profile `local`. On a
    host, or if it is `bare`, there are none. With neither a data directory nor a settings file, it
    keeps nothing. The `wrapper` is a command that runs the agent, and `options` go to Popen.
    """

    process: Process

    def __init__(
        self,
        name: str,
        join: "Agent | None" = None,
        flags: Iterable[str] = (),
        binary: Path | str = TIDINGS,
        *,
        host: Host | None = None,
        bare: bool = False,
        wrapper: Sequence[str] = (),
        options: Mapping[str, Any] | None = None,
        **settings: object,
    ) -> None:
        self.name, self.join, self.flags, self.binary = name, join, list(flags), binary
        self.host, self.wrapper, self.options = host, wrapper, options or {}
        if not host and not bare:
            ports = [it for it in ["http", "bind", "dns"] if it not in settings]
            own = {it: f"127.0.0.1:{free_port()}" for it in ports}
            data = Path(f"data-{next(NUMBERS)}").resolve()
            settings = {"name": name, **own, "profile": "local", "data_dir": data, **settings}
        self.settings = settings

    @property
    def http(self) -> str:
        return str(self.settings["http"])

    @property
    def gossip(self) -> str:
        return str(self.settings["bind"])

    @property
    def dns(self) -> str:
        return str(self.settings["dns"])

    @property
    def data(self) -> Path:
        return Path(str(self.settings["data_dir"]))

    def command(self) -> list[str]:
        settings = {**self.settings, "join": self.join and self.join.gossip}
        flags = [f"--{key.replace('_', '-')}={it}" for key, it in settings.items() if it]
        flags += self.flags
        if not any(it.startswith(("--data-dir", "--config", "--dev")) for it in flags):
            flags.append("--data-dir=off")
        return [*self.wrapper, str(self.binary), "agent", *flags]

    def launch(self) -> Self:
        """Returns at once. Each start has its own log."""
        if self.host:
            self.process = self.host.start("agent", self.command())
        else:
            log = f"agent-{next(NUMBERS)}-{re.sub('[^a-z0-9]', '', self.name)}"
            self.process = Process(log, self.command(), **self.options)
        return self

    def start(self) -> Self:
        return self.launch().wait_until_ready()

    def wait_until_ready(self, seconds: float = PATIENCE) -> Self:
        def is_ready() -> bool:
            if not self.is_running():
                raise Failed(f"agent {self.name} has ended: {self.process.last_line()}")
            return self.get("/readyz")[0] == 200

        wait(f"agent {self.name} is ready", is_ready, seconds=seconds)
        return self

    def is_running(self) -> bool:
        return self.process.process.poll() is None

    def send_signal(self, which: int) -> None:
        self.process.process.send_signal(which)

    def stop(self, how: int = signal.SIGTERM) -> None:
        self.process.stop(how)

    def kill(self) -> None:
        self.stop(signal.SIGKILL)

    def get(self, path: str) -> tuple[int, str]:
        """The status is 0 if the agent does not answer."""
        try:
            status, text = request(self.http, "GET", path)
        except OSError:
            return 0, ""
        return status, text

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """The JSON of an answer, which must be a success."""
        return json.loads(self.send(method, path, body) or "null")

    def put(self, path: str, body: object = None) -> None:
        self.send("PUT", path, body)

    def send(self, method: str, path: str, body: object = None) -> str:
        status, text = request(self.http, method, path, body)
        require(status == 200, f"{self.name}: {method} {path}: {status} {text}")
        return str(text)

    def attempt(
        self, words: str, text: str = "", seconds: float = LONG_PATIENCE, cwd: Path | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Runs a command of the agent's own program against it, with this text as its input."""
        return subprocess.run(
            [self.binary, *words.split()],
            check=False,
            cwd=cwd or self.options.get("cwd"),
            env={**os.environ, "TIDINGS_HTTP_ADDR": self.http},
            input=text,
            capture_output=True,
            text=True,
            timeout=seconds,
        )

    def run(self, words: str) -> str:
        done = self.attempt(words)
        require(done.returncode == 0, f"{self.name}: {words}\n{done.stdout}{done.stderr}")
        return done.stdout


class Cluster:
    """Agents on loopback that join the first one. They and their data go at the end of a `with`."""

    def __init__(self) -> None:
        self.agents: dict[str, Agent] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill(self.agents)
        for agent in self.agents.values():
            shutil.rmtree(agent.data, ignore_errors=True)

    def add(self, name: str, *flags: str, binary: Path | str = TIDINGS) -> Agent:
        first = next(iter(self.agents.values()), None)
        self.agents[name] = Agent(name, first, flags, binary).launch()
        return self.agents[name].wait_until_ready()

    def kill(self, names: Iterable[str]) -> None:
        for name in names:
            self.agents[name].kill()


def toml(settings: Mapping[str, Any], table: str = "") -> str:
    return "".join(
        toml(it, f"{key}.") if isinstance(it, dict) else f"{table}{key} = {json.dumps(it)}\n"
        for key, it in settings.items()
    )
