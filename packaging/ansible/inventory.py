#!/usr/bin/env python3
"""Gives Ansible the hosts of `setup.toml` in the folder SETUP_FOLDER, by default `cluster`."""

import json
import os
import subprocess
import sys

folder = os.path.abspath(os.environ.get("SETUP_FOLDER", "cluster"))
command = ["tidings", "setup", "apply", folder, "--dry-run", "--json"]
done = subprocess.run(command, check=False, capture_output=True, text=True)
if done.returncode:
    sys.exit(done.stderr)

# New hosts wait for the voters, which therefore must not queue behind them.
hosts = sorted(json.loads(done.stdout)["hosts"], key=lambda host: not host["voter"])
# As a variable of the group, the address gives way to the operator's own.
variables = {"tidings_folder": folder, "ansible_host": "{{ tidings_address }}"}
inventory = {
    "tidings": {"hosts": [host["name"] for host in hosts], "vars": variables},
    "_meta": {"hostvars": {host["name"]: {"tidings_address": host["address"]} for host in hosts}},
}
print(json.dumps(inventory))
