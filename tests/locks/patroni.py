"""Three PostgreSQL servers under Patroni, each of which is asked to write all the time."""

import contextlib
import itertools
import re
import shlex
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.harness import Host, require, wait_long

from .client import Client
from .guide import Guide
from .probes import Probes

CONFIG = "/etc/patroni/config.yml"
AS_POSTGRES = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
# What the Debian packages do when they are installed.
PREPARE = """
id postgres || useradd --system --user-group --home-dir /var/lib/postgresql postgres
install -d -o postgres -g postgres /var/lib/postgresql /run/postgresql
"""


def programs() -> Path:
    return max(Path("/usr/lib/postgresql").glob("*/bin/postgres")).parent


def psql() -> list[str]:
    return [*AS_POSTGRES, str(programs() / "psql"), "--no-psqlrc", "--quiet", "-At"]


@contextlib.contextmanager
def never_naming_a_primary(host: Host) -> Iterator[None]:
    """Cuts off a host without a server. Once its agent knows that, it must refuse to name one."""
    is_over = threading.Event()

    def status(path: str) -> int:
        return host.ask(host.agent_address, "GET", path, token=host.agent_token)[0]

    def look_up() -> None:
        over_http = status("/v1/health/service/orders?passing&tag=primary")
        over_dns = host.run("dig @127.0.0.1 -p 8600 primary.orders.service.consul")
        require(over_http == 500 and "SERVFAIL" in over_dns, f"{host}: {over_http}\n{over_dns}")
        require(len(host.finds("orders", "")) == 3, f"{host} lacks the last known servers")

    def keep_looking() -> None:
        while not is_over.wait(0.5):
            look_up()

    wait_long(f"{host} knows the replicas", lambda: len(host.finds("orders", "replica")) == 2)
    wait_long(f"{host} knows the primary", lambda: host.finds("orders", "primary"))
    host.plug_into("island")
    wait_long(f"{host} knows of the cut", lambda: status("/readyz?connected") == 503)
    look_up()

    with ThreadPoolExecutor() as pool:
        looking = pool.submit(keep_looking)
        try:
            yield
        finally:
            is_over.set()
        looking.result()
    look_up()
    host.plug_into("mainland")


class Writer:
    """Inserts rows over one connection to each host, and connects again when it breaks."""

    def __init__(self, table: str, commit: str) -> None:
        self.table = table
        self.options = f"PGOPTIONS=-c synchronous_commit={commit} -c log_min_messages=fatal"
        self.connections: dict[Host, subprocess.Popen[bytes]] = {}
        self.numbers = itertools.count()
        self.acknowledged: set[int] = set()

    def insert(self, host: Host) -> bool:
        if host not in self.connections:
            self.connections[host] = subprocess.Popen(
                [*host.inside, self.options, *psql()],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
            )
        connection, number = self.connections[host], next(self.numbers)
        assert connection.stdin and connection.stdout
        with contextlib.suppress(BrokenPipeError):  # then there is no answer either
            statement = f"INSERT INTO {self.table} VALUES ({number});\n\\echo :SQLSTATE\n"
            connection.stdin.write(statement.encode())
        state = connection.stdout.readline()
        if state == b"00000\n":
            self.acknowledged.add(number)
            return True
        if not state:
            self.connections.pop(host).communicate()
            time.sleep(0.2)
        return False


class Patroni(Client):
    name = "Patroni"
    guide = Guide("patroni")

    def start(self) -> None:
        first, *others = self.hosts
        self.start_on(first)
        wait_long("PostgreSQL has a primary", lambda: self.ask(first, "/primary")[0] == 200)
        for host in others:
            self.start_on(host)
        tables = "CREATE TABLE probes (number int); CREATE TABLE orders (number int)"
        self.query(first, f"SET synchronous_commit = local; {tables}")
        # A primary without its standby acknowledges no ordinary commit. That would hide a second
        # primary, so the probes commit locally.
        self.writable = Probes(self.hosts, Writer("probes", "local").insert)
        self.orders = Writer("orders", "on")
        self.ordering = Probes(self.hosts, self.orders.insert)
        wait_long("Patroni has two replicas", lambda: self.works(self.hosts, 0))
        self.guide.run("list", others[0])
        self.guide.run("dig", others[0])

    def start_on(self, host: Host) -> None:
        config = self.guide.file(CONFIG, host)
        config = re.sub(r"/usr/lib/postgresql/\d+/bin", str(programs()), config)
        # These hosts share one machine, which a watchdog would reset.
        host.write(CONFIG, config + 'watchdog:\n  mode: "off"\n')
        host.run(PREPARE)
        host.start("patroni", ["HOME=/var/lib/postgresql", *AS_POSTGRES, "patroni", CONFIG])

    def ask(self, host: Host, path: str) -> tuple[int, Any]:
        return host.ask(f"{host.address}:8008", "GET", path)

    def query(self, host: Host, statement: str) -> str:
        return host.run(shlex.join(["env", "--chdir=/", *psql(), "--command", statement]))

    def holders(self) -> set[Host]:
        return self.writable.succeeding()

    def terms(self) -> int:
        return len(self.writable.periods)

    def works(self, hosts: list[Host], since: float) -> bool:
        """The primary commits, all others stream from it, and one of them could take over."""
        primaries = self.ordering.succeeding(since) & set(hosts)
        if len(primaries) != 1:
            return False
        (primary,) = primaries
        replicas = {host.name for host in hosts} - {primary.name}
        streams = (self.ask(primary, "/patroni")[1] or {}).get("replication", [])
        return (
            {it["application_name"] for it in streams if it["state"] == "streaming"} == replicas
            and any(self.ask(host, "/synchronous")[0] == 200 for host in hosts)
            and all(host.finds("orders", "primary") == {primary.name} for host in hosts)
            and all(host.finds("orders", "replica") == replicas for host in hosts)
        )

    def hand_over(self) -> None:
        before = self.holders()
        self.guide.run("switchover", self.hosts[0])
        wait_long("another PostgreSQL is writable", lambda: self.holders() - before)

    def check_exclusion(self) -> None:
        self.writable.check_exclusion("writable primaries")

    def finish(self) -> str:
        self.ordering.stop()
        self.writable.stop()

        def has_all(host: Host) -> bool:
            rows = self.query(host, "SELECT string_agg(number::text, ' ') FROM orders")
            return self.orders.acknowledged <= set(map(int, rows.split()))

        wait_long("each server has all acknowledged rows", lambda: all(map(has_all, self.hosts)))
        return f"all {len(self.orders.acknowledged)} commits kept; writable: {self.writable.gaps()}"
