"""Runs `tidings` on the operator's machine, with the access in the folder's `env`.

A shell reads the token, so that it is in no variable of Ansible, and therefore in no log.
"""

import json
import subprocess
from typing import Any

from ansible.plugins.action import ActionBase  # type: ignore[import-not-found]
from ansible.utils.display import Display  # type: ignore[import-not-found]


class ActionModule(ActionBase):  # type: ignore[misc]
    def run(self, tmp: None = None, task_vars: Any = None) -> dict[str, Any]:
        super().run(tmp, task_vars)
        argv = [str(word) for word in self._task.args["argv"]]
        if self._task.check_mode:
            if argv[:2] != ["setup", "apply"]:
                return {"skipped": True, "msg": "this command has no dry run"}
            argv.append("--dry-run")

        command = ["tidings", *argv]
        # `setup` reads the folder itself, and a new one has no `env` yet.
        if argv[0] != "setup":
            command = ["sh", "-c", '. "$0/env" && exec "$@"', task_vars["tidings_folder"], *command]

        done = subprocess.run(command, check=False, capture_output=True, text=True)
        if done.returncode:
            return {"failed": True, "rc": done.returncode, "msg": done.stderr + done.stdout}

        for line in done.stderr.splitlines():
            Display().warning(line)

        report = json.loads(done.stdout) if "--json" in argv else {}
        for group in report.get("groups", []):
            if group["rebuild"]:
                Display().warning(f"Build the image of the group {group['name']} again.")

        return {"changed": report.get("changed", False), "rc": 0, "report": report}
