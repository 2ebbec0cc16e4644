"""Removes one of four members while node-redis 4, 5 and 6 use them in cluster mode.

These clients renew their map only after MOVED. A cluster of Valkey is the control.
"""

from collections.abc import Callable
from pathlib import Path

from tests.harness import Cluster, Process, free_port, peers, require, wait_long
from tests.redis.servers import ask, refusals, run, start, start_valkey


def survive(port: int, remove: Callable[[], object], stop: Callable[[], object]) -> None:
    script = Path(__file__).with_suffix(".js")
    env = {"NODE_PATH": str(peers.folder("node-redis") / "node_modules")}
    libraries = ["redis4", "redis5", "redis6"]
    clients = [Process(f"{it}-{port}", ["node", script, it, port], env) for it in libraries]

    def rounds(client: Process, primaries: int) -> int:
        log: str = client.log.read_text()
        require(client.process.poll() is None, f"{client.log.name}: {log[-2000:]}")
        return log.count(f"{primaries} primaries")

    def go_on(primaries: int) -> None:
        before = {it: rounds(it, primaries) for it in clients}
        wait_long(
            f"the clients work with {primaries} primaries",
            lambda: all(rounds(it, primaries) >= count + 2 for it, count in before.items()),
        )

    go_on(4)
    remove()
    go_on(3)
    stop()
    go_on(3)
    for client in clients:
        client.stop()


def with_tidings() -> None:
    with Cluster() as cluster:
        ports = start(cluster, "abcd", "--redis-mode", "cluster")
        a, b, c, d = cluster.agents.values()
        survive(ports[0], lambda: a.run("ring commit --remove d"), d.stop)
        assert not refusals(a, b, c)


def with_valkey() -> None:
    flags = ["--cluster-enabled", "yes", "--cluster-allow-replica-migration", "no"]
    servers = [
        start_valkey(*flags, "--cluster-port", free_port(), "--cluster-config-file", f"{n}.conf")
        for n in range(4)
    ]
    ports = [port for _, port in servers]
    addresses = [f"127.0.0.1:{port}" for port in ports]
    run(peers.path("valkey-cli"), "--cluster", "create", *addresses, "--cluster-yes")
    wait_long(
        "Valkey has a cluster",
        lambda: all("state:ok" in str(ask(port, b"CLUSTER", b"INFO")) for port in ports),
    )

    def remove() -> None:
        target = ask(ports[0], b"CLUSTER", b"MYID")
        assert isinstance(target, bytes)
        words = b"CLUSTER MIGRATESLOTS SLOTSRANGE 12288 16383 NODE".split()
        assert ask(ports[3], *words, target) == b"OK"

    survive(ports[0], remove, servers[3][0].stop)
    for process, _ in servers:
        process.stop()


def main() -> None:
    with_valkey()
    print("node-redis 4, 5 and 6 lose no request when a primary of Valkey is removed", flush=True)
    with_tidings()
    print("they lose none when a member of the store is removed", flush=True)


main()
