"""Clusters of Tidings and of Valkey, and Kvrocks, on loopback."""

import shutil
import socket
from contextlib import ExitStack
from pathlib import Path
from subprocess import DEVNULL
from typing import Any

from voters import Server

from tests.harness import TIDINGS, call, free_port, peers, wait

KVROCKS_VERSION = peers.version("kvrocks")
VALKEY_VERSION = peers.version("valkey")


class Node(Server):
    def __init__(self, system: str, name: str, scratch: Path) -> None:
        super().__init__(system, name, scratch)
        self.redis_port = free_port()
        self.redis = f"127.0.0.1:{self.redis_port}"

    def say(self, command: str) -> str:
        """The text of a reply that is no list. It is empty if the node does not answer."""
        try:
            with socket.create_connection(("127.0.0.1", self.redis_port), 5) as connection:
                connection.sendall(f"{command}\r\n".encode())
                reply = connection.makefile("rb")
                line = reply.readline()
                return (reply.read(int(line[1:])) if line[:1] == b"$" else line).decode().strip()
        except OSError:
            return ""

    def order(self, command: str) -> None:
        if (reply := self.say(command)) != "+OK":
            raise SystemExit(f"FAILED: {command} at {self.title}: {reply}")


class Store:
    """Servers that speak the Redis protocol. They end, and their files go, with the stack."""

    def __init__(self, name: str, program: Path, count: int, root: Path, stack: ExitStack) -> None:
        self.name = name
        self.scratch = root / f"{name}-{count}".replace(",", "").replace(" ", "-")
        self.scratch.mkdir()
        stack.callback(shutil.rmtree, self.scratch)
        self.program = str(program)
        self.nodes = [Node(self.scratch.name, f"n{n + 1}", self.scratch) for n in range(count)]
        for node in self.nodes:
            stack.callback(node.kill)

    def launch(self, node: Node, command: list[str]) -> None:
        node.start(command)

    def start(self, node: Node) -> None:
        raise NotImplementedError

    def settle(self) -> None:
        """Waits until all copies are complete."""
        raise NotImplementedError

    def entrances(self) -> list[Node]:
        """The nodes that clients connect to."""
        return self.nodes


class Tidings(Store):
    """The first layout has all nodes but the `spare` ones, which are not started yet."""

    def __init__(
        self,
        count: int,
        root: Path,
        stack: ExitStack,
        zones: int = 1,
        spare: int = 0,
        name: str = "Tidings",
        program: Path = Path(TIDINGS),
    ) -> None:
        super().__init__(name, program, count + spare, root, stack)
        self.zones, self.nodes, self.spare = zones, self.nodes[:count], self.nodes[count:]
        # With a copy of their own, the nodes share its pages with no other process.
        self.program = str(shutil.copy(self.program, self.scratch / "tidings"))
        self.make_secrets()
        for node in self.nodes:
            self.start(node)
        for node in self.nodes:
            wait(
                f"{node.title} knows the others",
                lambda one=node: len(one.ask("GET", "/v1/catalog/nodes") or []) == count,
            )
        self.operate("consensus", "init", *(node.name for node in self.nodes[:3]))
        wait("all nodes offer a store", lambda: self.offers() == count)
        self.operate("ring", "commit", "--copies", str(min(count, 3)))
        self.settle()

    def make_secrets(self) -> None:
        call([self.program, "keyring", "add", self.scratch / "keyring"], capture_output=True)

    def secret_flags(self, node: Node) -> list[str]:
        return [f"--keyring={self.scratch / 'keyring'}"]

    def start_spares(self, count: int) -> None:
        for _ in range(count):
            self.nodes.append(self.spare.pop(0))
            self.start(self.nodes[-1])
        wait("all nodes offer a store", lambda: self.offers() == len(self.nodes))

    def join(self, count: int) -> Any:
        """Adds spare nodes to the layout, and returns the plan of that change."""
        self.start_spares(count)
        plan = self.nodes[0].ask("GET", "/v1/tidings/ring/plan")
        self.operate("ring", "commit")
        return plan

    def operate(self, *words: str) -> None:
        call([self.program, *words, "--http-addr", self.nodes[0].address], stdout=DEVNULL)

    def offers(self) -> int:
        return len((self.nodes[0].ask("GET", "/v1/tidings/ring/plan") or {}).get("members", []))

    def start(self, node: Node) -> None:
        command = [self.program, "agent", f"--name={node.name}", "--dns=off", "--store"]
        command += [f"--http={node.address}", f"--bind={node.peer}", f"--redis={node.redis}"]
        command += [f"--data-dir={node.directory}"]
        command += self.secret_flags(node)
        command += [f"--tag=zone=z{self.nodes.index(node) % self.zones}"]
        command += [f"--join={other.peer}" for other in self.nodes[:2] if other is not node]
        self.launch(node, command + (["--voter"] if node in self.nodes[:3] else []))

    def settle(self) -> None:
        def is_settled(node: Node) -> bool:
            members = (node.ask("GET", "/v1/tidings/ring") or {}).get("members", [])
            reports = [member.get("report") for member in members]
            return all(it and it["ready"] and not it["hints"] for it in reports or [None])

        for node in self.nodes:
            wait(f"{node.title} sees all members ready", lambda one=node: is_settled(one))


class Kvrocks(Store):
    """A primary, and replicas if there are more nodes."""

    def __init__(self, root: Path, stack: ExitStack, count: int = 1) -> None:
        super().__init__("Kvrocks", peers.path("kvrocks"), count, root, stack)
        self.flush_each_write("no")

    def flush_each_write(self, answer: str = "yes") -> None:
        """Only a start takes this setting, and with it a fill would take minutes."""
        self.flushes = answer
        for node in self.nodes:
            node.kill()
            self.start(node)
        self.settle()

    def start(self, node: Node) -> None:
        command = [self.program, "--bind", "127.0.0.1", "--port", str(node.redis_port)]
        command += ["--dir", str(node.directory), "--rocksdb.write_options.sync", self.flushes]
        self.launch(node, command)
        wait("Kvrocks answers", lambda: node.say("PING") == "+PONG")
        if node is not self.nodes[0]:
            node.order(f"SLAVEOF 127.0.0.1 {self.nodes[0].redis_port}")

    def settle(self) -> None:
        for node in self.nodes[1:]:
            wait(f"{node.title} follows", lambda it=node: "link_status:up" in it.say("INFO"))

    def entrances(self) -> list[Node]:
        return self.nodes[:1]


class Valkey(Store):
    """A primary, and replicas if there are more nodes. Only then does it write to disk."""

    def __init__(self, count: int, root: Path, stack: ExitStack, name: str = "Valkey") -> None:
        super().__init__(name, peers.path("valkey-server"), count, root, stack)
        for node in self.nodes:
            self.start(node)
        self.connect()
        self.settle()

    def settings(self, node: Node) -> dict[str, object]:
        if len(self.nodes) == 1:
            return {}
        return {"appendonly": "yes", "appendfsync": "always", "auto-aof-rewrite-percentage": 0}

    def start(self, node: Node) -> None:
        settings = {"bind": "127.0.0.1", "port": node.redis_port, "dir": node.directory}
        settings |= {"save": "", "repl-diskless-sync-delay": 0, **self.settings(node)}
        words = (word for name, value in settings.items() for word in (f"--{name}", str(value)))
        self.launch(node, [self.program, *words])
        wait(f"{node.title} answers", lambda: node.say("PING") == "+PONG")

    def connect(self) -> None:
        for node in self.nodes[1:]:
            node.order(f"REPLICAOF 127.0.0.1 {self.nodes[0].redis_port}")

    def settle(self) -> None:
        def has_caught_up(node: Node) -> bool:
            info = node.say("INFO")
            is_writing = "aof_rewrite_in_progress:0" in info and "aof_rewrite_scheduled:0" in info
            is_equal = node.say("DBSIZE") == self.nodes[0].say("DBSIZE")
            return "master_link_status:up" in info and is_writing and is_equal

        for node in self.nodes[1:]:
            wait(f"{node.title} has caught up", lambda one=node: has_caught_up(one))

    def entrances(self) -> list[Node]:
        return self.nodes[:1]


class ValkeyCluster(Valkey):
    """Three primaries with a replica each: the smallest cluster that fails over."""

    def __init__(self, root: Path, stack: ExitStack) -> None:
        super().__init__(6, root, stack, "Valkey Cluster")

    def settings(self, node: Node) -> dict[str, object]:
        return {
            "cluster-enabled": "yes",
            "cluster-port": node.peer_port,
            "cluster-node-timeout": 1000,
            "cluster-require-full-coverage": "no",
        }

    def connect(self) -> None:
        for at, node in enumerate(self.nodes[:3]):
            node.order(f"CLUSTER SET-CONFIG-EPOCH {at + 1}")
            node.order(f"CLUSTER ADDSLOTSRANGE {16384 * at // 3} {16384 * (at + 1) // 3 - 1}")
        for node in self.nodes[1:]:
            self.nodes[0].order(f"CLUSTER MEET 127.0.0.1 {node.redis_port} {node.peer_port}")
        for primary, replica in zip(self.nodes[:3], self.nodes[3:], strict=True):
            follow = f"CLUSTER REPLICATE {primary.say('CLUSTER MYID')}"
            wait(f"{replica.title} follows", lambda it=replica, text=follow: it.say(text) == "+OK")

    def settle(self) -> None:
        def is_settled(node: Node) -> bool:
            view, info = node.say("CLUSTER NODES"), node.say("INFO replication")
            is_linked = "state=online" in info or "master_link_status:up" in info
            is_whole = view.count("slave") == 3 and "fail" not in view
            return is_linked and is_whole and "cluster_state:ok" in node.say("CLUSTER INFO")

        wait("Valkey Cluster is whole", lambda: all(map(is_settled, self.nodes)))

    def entrances(self) -> list[Node]:
        return [node for node in self.nodes if "role:master" in node.say("INFO replication")]
