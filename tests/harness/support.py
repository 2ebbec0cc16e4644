"""Paths, ports, requests, processes, and the steps of a page of the manual."""

import http.client
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess

CHECKOUT = pathlib.Path(__file__).resolve().parents[2]
# What no commit changes is kept outside of the clone. .ci/install uses the same folder.
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache", "tidings")
INSTALLED = CACHE / "peers"
LOGS = pathlib.Path(os.environ.get("HARNESS_LOGS", CHECKOUT / "target/clients/logs"))  # an isolated run has its own
NAMED = os.environ.get("TIDINGS_BIN", CHECKOUT / "target" / "debug" / "tidings")
TIDINGS = pathlib.Path(shutil.which(NAMED) or NAMED).resolve()
# The system assigns only higher ports, so these stay free while an agent restarts.
PORTS = iter(range(20_000 + os.getpid() % 100 * 100, 32_768))


def skip(reason: str) -> None:
    """Reports tests that this machine cannot run. CI has to run all of them."""
    if "CI" in os.environ:
        raise SystemExit(f"FAILED: CI must not skip tests: {reason}")
    print(f"skipped: {reason}")


def call(command, **options):
    subprocess.run(list(map(str, command)), check=True, timeout=300, **options)


def free_port():
    for port in PORTS:
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind(("127.0.0.1", port))
                udp.bind(("127.0.0.1", port))
            except OSError:
                continue
            return port
    raise SystemExit("FAILED: no free port")


def request(addr, method, path, body=None, headers={}):
    connection = http.client.HTTPConnection(addr, timeout=10)
    try:
        body = json.dumps(body) if isinstance(body, dict) else body
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def manual(page: str) -> str:
    """The text of a page, such as `guides/store`, or of one section: `guides/integrations#vault`."""
    name, _, anchor = page.partition("#")
    text = (CHECKOUT / "docs" / f"{name}.md").read_text()
    if not anchor:
        return text

    # A single `#` is left out, because comments and prompts in code begin with it too.
    headings = list(re.finditer(r"^(##+) (.*)$", text, re.M))
    for index, heading in enumerate(headings):
        if re.sub(r"[^\w-]", "", heading[2].lower().replace(" ", "-")) == anchor:
            later = headings[index + 1 :]
            ends = (other.start() for other in later if len(other[1]) <= len(heading[1]))
            return text[heading.start() : next(ends, len(text))]
    raise LookupError(f"docs/{name}.md has no section {anchor}")


def steps(page):
    """The files and commands of a page, in order: (path, text) and (command, expected output). Before
    them is the rest of the line that opens the block, such as the name of a host."""
    text = manual(page)
    blocks = re.findall(r"^( *)```(\w*) ?(.*?)\n(.*?)^ *```$", text, re.M | re.S)
    for indent, kind, rest, block in blocks:
        lines = [line.removeprefix(indent) for line in block.splitlines()]
        file = re.fullmatch(r"# (/etc/\S+)", lines[0])
        if file:
            yield rest, file[1], "\n".join(lines) + "\n"
        elif kind == "toml":
            path = rest if rest.endswith(".toml") else "/etc/tidings/agent.toml"
            yield rest, path, "\n".join(lines) + "\n"
        elif kind == "console":
            yield from ((rest, *command) for command in commands(lines))


def commands(lines):
    """A command starts after `$ ` or `# `, and goes on while the shell would ask for more."""
    while lines:
        command = lines.pop(0)[2:]
        while command.endswith("\\") or subprocess.run(["bash", "-n", "-c", command], capture_output=True).returncode:
            command += "\n" + lines.pop(0)
        expected = []
        while lines and lines[0][:2] not in ["$ ", "# "]:
            expected.append(lines.pop(0))
        yield command, "\n".join(expected)


class Process:
    """A program that ends with this script. Its output goes to a log file."""

    def __init__(self, name, command, env=None, **options):
        LOGS.mkdir(parents=True, exist_ok=True)
        self.log = LOGS / f"{name}.log"
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                list(map(str, command)), stdout=log, stderr=subprocess.STDOUT,
                env={**os.environ, **(env or {})}, **options,
            )

    def stop(self, how=signal.SIGTERM):
        if self.process.poll() is None:
            self.process.send_signal(how)
            try:
                self.process.wait(10)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()

    def last_line(self):
        lines = self.log.read_text(errors="replace").splitlines()
        return lines[-1] if lines else ""
