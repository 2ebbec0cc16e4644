"""A cluster from the previous release's `setup` is upgraded host by host, and no file changes.

Clients with tokens use every host but the one that restarts. They never repeat a request. They read
with and without `?consistent`, write with and without a receipt, and register services.
"""

import json
import re
import subprocess
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from tests.harness import (
    LONG_PATIENCE,
    TIDINGS,
    Agent,
    call,
    free_port,
    request,
    require,
    wait_long,
)
from tests.harness.access import presenting
from tests.store.workload import Connection, Entrance
from tests.upgrade.building import previous as previous_release

# `setup` makes the first three voters and members of the store. Only these get Redis users.
ADDRESSES = {name: f"127.77.3.{number}" for number, name in enumerate("abcd", 1)}
RULES = """
key_prefix "" { policy = "write" }
node_prefix "" { policy = "read" }
service_prefix "" { policy = "write" }
store_prefix "" { policy = "write" }
"""
ROUNDS_BETWEEN_RESTARTS = 3


class Host:
    def __init__(self, folder: Path, name: str, binary: Path | str) -> None:
        """The settings are those of `setup`, with the paths and addresses of one machine."""
        self.name, self.folder, self.redis_port = name, folder, free_port()
        self.operator = (folder / "cluster/operator.token").read_text().strip()

        settings = (folder / "cluster/hosts" / name / "agent.toml").read_text()
        settings = settings.replace("/etc/tidings", f"cluster/hosts/{name}")
        settings = re.sub("/var/(lib|log)/tidings", name, settings)
        (folder / f"{name}.toml").write_text(settings.replace("0.0.0.0", ADDRESSES[name]))
        (folder / name).mkdir(mode=0o700)
        self.has_redis = "redis_users" in settings

        self.agent = Agent(
            name,
            flags=["--name", name, "--bind", f"{ADDRESSES[name]}:7946"],
            binary=binary,
            bare=True,
            options={"cwd": folder},
            config=f"{name}.toml",
            http=f"127.0.0.1:{free_port()}",
            redis=f"127.0.0.1:{self.redis_port}" if self.has_redis else None,
            dns="off",
        ).launch()

    def send(self, secret: str, method: str, path: str, body: object = None) -> str:
        status, text = request(self.agent.http, method, path, body, presenting(secret))
        require(status == 200, f"{self.name}: {method} {path}: {status} {text}")
        return str(text)

    def run(self, words: str) -> None:
        access = {"TIDINGS_HTTP_ADDR": self.agent.http, "TIDINGS_TOKEN": self.operator}
        call([self.agent.binary, *words.split()], env=access, stdout=subprocess.DEVNULL)

    def log_in(self) -> Connection:
        connection = Connection(Entrance(self.name, None, self.redis_port))
        password = (self.folder / "cluster/redis.password").read_text().strip()
        connection.call("AUTH", "app", password)
        return connection


class Client:
    """It stays with one host, and keeps its connections for as long as that runs."""

    def __init__(self, host: Host, secret: str, pool: ThreadPoolExecutor) -> None:
        self.host, self.secret, self.pool, self.rounds = host, secret, pool, 0
        self.start()

    def start(self) -> None:
        self.stopping = threading.Event()
        self.work = self.pool.submit(self.use_host)

    def stop(self) -> None:
        self.stopping.set()
        self.work.result(LONG_PATIENCE)

    def await_rounds(self) -> None:
        enough = self.rounds + ROUNDS_BETWEEN_RESTARTS
        wait_long(f"{self.host.name} serves", lambda: self.work.done() or self.rounds >= enough)
        if self.work.done():
            self.work.result()

    def use_host(self) -> None:
        with ExitStack() as stack:
            uses: list[Callable[[str], None]] = [self.use_http]
            if self.host.has_redis:
                redis = stack.enter_context(closing(self.host.log_in()))
                subscriber = stack.enter_context(closing(self.host.log_in()))
                subscriber.call("SUBSCRIBE", self.host.name)
                uses.append(partial(self.use_redis, redis, subscriber))

            while not self.stopping.wait(0.05):
                for use in uses:
                    use(str(self.rounds + 1))
                self.rounds += 1

    def use_http(self, value: str) -> None:
        def send(method: str, path: str, body: object = None) -> str:
            return self.host.send(self.secret, method, f"/v1/{path}", body)

        for key in [f"plain/{self.host.name}", f"locks/{self.host.name}"]:
            send("PUT", f"kv/{key}", value)
            for path in [f"kv/{key}?raw", f"kv/{key}?raw&consistent"]:
                require(send("GET", path) == value, f"{path} is not {value}")

        send("PUT", f"tidings/kv/kv/confirmed/{self.host.name}?receipt=all", value)

        stored = f"tidings/store/http/{self.host.name}"
        send("PUT", stored, value)
        require(send("GET", stored) == value, f"{stored} is not {value}")

        send("PUT", "agent/service/register", {"Name": "web", "Meta": {"round": value}})
        for path in ["health/service/web?passing", "health/service/web?passing&consistent"]:
            require(json.loads(send("GET", path)), f"{self.host.name} finds nothing at {path}")

    def use_redis(self, redis: Connection, subscriber: Connection, value: str) -> None:
        name = self.host.name
        require(redis.call("INCR", name) == value, f"the store has miscounted at {name}")

        redis.call("PUBLISH", name, value)
        require(subscriber.reply() == ["message", name, value], f"{name} has missed a message")


def create_token(host: Host) -> str:
    def create(kind: str, body: object) -> dict[str, str]:
        return dict(json.loads(host.send(host.operator, "PUT", f"/v1/acl/{kind}", body)))

    create("policy", {"Name": "shop", "Rules": RULES})
    secret = create("token", {"Policies": [{"Name": "shop"}]})["SecretID"]
    host.run("status --wait --timeout 60s")
    return secret


def upgrade(hosts: list[Host], secret: str) -> int:
    """Returns how many rounds of requests the clients have made."""
    with ThreadPoolExecutor(len(hosts)) as pool:
        clients = [Client(host, secret, pool) for host in hosts]
        try:
            for client in clients:
                for each in clients:
                    each.await_rounds()

                host = client.host
                host.run(f"can-stop {host.name} --wait --timeout 60s")
                client.stop()
                host.agent.stop()
                host.agent.binary = TIDINGS
                host.agent.launch().wait_until_ready(LONG_PATIENCE)
                client.start()

            for client in clients:
                client.await_rounds()
        finally:
            for client in clients:
                client.stopping.set()

        for client in clients:
            client.stop()
        return sum(client.rounds for client in clients)


def main() -> None:
    def setup(words: str) -> None:
        call([previous, "setup", *words.split()], cwd=folder, stdout=subprocess.DEVNULL)

    previous = previous_release()
    if not previous:
        print("skipped: the previous release is built from the history of a complete git clone")
        return

    folder = Path("old-files").resolve()
    folder.mkdir()
    setup("init cluster " + " ".join(f"{name}={it}" for name, it in ADDRESSES.items()))

    hosts = [Host(folder, name, previous) for name in ADDRESSES]
    try:
        for host in hosts:
            host.agent.wait_until_ready(LONG_PATIENCE)
        setup("finish cluster")
        require(sum(host.has_redis for host in hosts) == 3, "three hosts have Redis users")

        rounds = upgrade(hosts, create_token(hosts[0]))

        for host in hosts:
            status, _ = request(host.agent.http, "GET", "/v1/kv/plain/a")
            require(status == 403, f"{host.name} answers {status} without a token")
    finally:
        for host in hosts:
            host.agent.kill()
    print(f"ok {rounds} rounds of requests during an upgrade; none failed", flush=True)


main()
