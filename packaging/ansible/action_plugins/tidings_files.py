"""Reads the folder of a host, and hands it to receive.py there in one call.

The files travel on standard input. As arguments of a module, they could reach a log or a temporary
file, and each call would cost several times the CPU.
"""

import base64
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ansible.plugins.action import ActionBase  # type: ignore[import-not-found]
from ansible.utils.display import Display  # type: ignore[import-not-found]

RECEIVER = Path(__file__).parent.parent / "receive.py"
# Any other file may hold a secret, whatever mode Git has given it.
PUBLIC = [
    "agent.toml",
    "history.txt",
    "tls-ca.pem",
    "tls.pem",
    "authorities.txt",
    "wan-authorities.txt",
]
RUN_FIRST_LINE = "/usr/bin/python3 -I -X utf8 -c 'import json; exec(json.loads(input()))'"


class ActionModule(ActionBase):  # type: ignore[misc]
    def run(self, tmp: None = None, task_vars: Any = None) -> Any:
        super().run(tmp, task_vars)
        root = Path(task_vars["tidings_folder"], "hosts", task_vars["inventory_hostname"])
        if not (root / "agent.toml").is_file():
            if self._task.check_mode:
                return {"changed": True, "needs_restart": []}
            return {"failed": True, "msg": f"{root} has no agent.toml: run deploy.yml"}

        # A dry run of `setup apply` has not written what it would change.
        if self._task.check_mode and (derived := pending(task_vars)):
            restarts = derived["action"] == "restart"
            return {
                "changed": True,
                "written": derived["files"],
                "needs_restart": ["settings"] * restarts,
            }

        entries = {str(path.relative_to(root)): describe(path) for path in walk(root)}
        request = {"entries": entries, "dry_run": self._task.check_mode}
        request["force"] = self._task.args.get("force", False)
        lines = f"{json.dumps(RECEIVER.read_text())}\n{json.dumps(request)}\n"
        done = self._low_level_execute_command(RUN_FIRST_LINE, in_data=lines.encode())
        if done["rc"]:
            return {"failed": True, "msg": done["stderr"]}

        # The login may have printed lines of its own.
        result = json.loads(done["stdout"].splitlines()[-1])
        for warning in result.pop("warnings", []):
            Display().warning(f"{root.name}: {warning}")
        return result


def pending(task_vars: Any) -> Any:
    """What `setup apply` says about this host, if it has changes."""
    hosts = task_vars.get("applied", {}).get("report", {}).get("hosts", [])
    own = (host for host in hosts if host["name"] == task_vars["inventory_hostname"])
    return next((host for host in own if host["files"]), None)


def walk(folder: Path) -> Iterator[Path]:
    """A folder comes before its files. Names with a leading dot are the notes of `setup`."""
    for path in sorted(folder.iterdir()):
        if not path.name.startswith("."):
            yield path
            if path.is_dir():
                yield from walk(path)


def describe(path: Path) -> dict[str, Any]:
    # The agent reads as a member of the group, and must not be able to write.
    is_executable = path.stat().st_mode & 0o100
    mode = 0o644 if path.name in PUBLIC else 0o750 if is_executable else 0o640

    content = None if path.is_dir() else base64.b64encode(path.read_bytes()).decode()
    return {"mode": mode, "content": content}
