"""Runs Prometheus on loopback."""

import json
import re
import subprocess
import urllib.parse
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.harness import Process, free_port, peers, request, wait


def promtool(*arguments: object, text: str = "") -> None:
    command = [*peers.command("promtool"), *map(str, arguments)]
    done = subprocess.run(
        command, input=text, text=True, capture_output=True, timeout=120, check=False
    )
    if done.returncode:
        raise SystemExit(f"FAILED: {' '.join(command)}\n{done.stdout}{done.stderr}")


def shortened(rules: str) -> str:
    """Turns minutes into seconds, in waits, ranges and ages. TidingsAlarm keeps its age, so that it
    cannot end before slower alerts begin."""
    return re.sub(r"\b(\d+)m\b", r"\1s", rules).replace("< 5 * 60", "< 5")


class Prometheus:
    """Scrapes and evaluates its rules once a second."""

    def __init__(self, jobs: Sequence[Mapping[str, object]], rules: str) -> None:
        self.addr = f"127.0.0.1:{free_port()}"
        directory = Path("prometheus")
        directory.mkdir()
        (directory / "rules.yml").write_text(rules)
        settings = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["rules.yml"],
            "scrape_configs": jobs,
        }
        (directory / "prometheus.yml").write_text(json.dumps(settings))  # JSON is YAML
        command = [
            *peers.command("prometheus"),
            f"--web.listen-address={self.addr}",
            f"--config.file={directory / 'prometheus.yml'}",
            f"--storage.tsdb.path={directory / 'data'}",
        ]
        self.process = Process("prometheus", command)

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            try:
                return bool(request(self.addr, "GET", "/-/ready")[0] == 200)
            except OSError:
                return False

        wait(f"Prometheus is ready (see {self.process.log})", is_ready)

    def get(self, path: str, **parameters: object) -> Any:
        url = f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        status, text = request(self.addr, "GET", url)
        if status != 200:
            raise SystemExit(f"FAILED: {path} {parameters}: {status} {text}")
        return json.loads(text)["data"]

    def query(self, expression: str) -> list[Any]:
        return list(self.get("query", query=expression)["result"])

    def rules(self) -> list[Any]:
        return [rule for group in self.get("rules")["groups"] for rule in group["rules"]]
