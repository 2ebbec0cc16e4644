"""A client of the store's Service, which remembers what was acknowledged."""

import subprocess

from tests.harness import LONG_PATIENCE, eventually, require

from .cluster import Cluster


class Store:
    def __init__(self, cluster: Cluster, flags: list[str]) -> None:
        self.cluster = cluster
        self.flags = flags
        self.acknowledged: list[str] = []

    def ask(self, *words: str) -> str:
        self.cluster.route("tidings-store")
        command = ["valkey-cli", "--no-auth-warning", "-h", "tidings-store.tidings", *self.flags]
        done = subprocess.run(
            [*command, *words], check=False, capture_output=True, text=True, timeout=LONG_PATIENCE
        )
        return (done.stdout + done.stderr).strip()

    def expect(self, expected: str, *words: str) -> None:
        reply = self.ask(*words)
        require(reply == expected, f"{words} gave {reply!r}, not {expected!r}")

    def write(self) -> None:
        key = f"app:{len(self.acknowledged)}"
        eventually(lambda: self.expect("OK", "set", key, key))
        self.acknowledged.append(key)

    def check_data(self) -> None:
        self.expect("\n".join(self.acknowledged), "mget", *self.acknowledged)

    def delete_all(self) -> None:
        def delete() -> None:
            self.ask("del", *self.acknowledged)
            self.expect("0", "exists", *self.acknowledged)

        eventually(delete)
