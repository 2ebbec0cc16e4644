"""Shows that HAProxy, configured as in its guide, keeps 100 healthy instances for a minute.

A second HAProxy accepts only small replies, and must keep the part of the instances that it gets.
"""

import contextlib
import csv
import pathlib
import re
import selectors
import socket
import threading
import time

from tests.harness import Agent, Process, free_port, peers, steps, wait

INSTANCES = 100
SECONDS = 60
# Each instance takes 60 bytes of a reply, after 53 for the header, the question and EDNS.
SMALL_BYTES, SMALL_INSTANCES = 1232, 19


class HAProxy:
    """Runs the configuration of the guide on free ports, with a socket for statistics."""

    def __init__(self, name: str, dns: str, size: int | None) -> None:
        self.name, self.socket = name, pathlib.Path(f"{name}.socket").resolve()
        files = {path: text for _, path, text in steps("integrations/haproxy")}
        config = files["/etc/haproxy/haproxy.cfg"]
        changes = {r"127\.0\.0\.1:8600": dns, r"bind :80\b": f"bind 127.0.0.1:{free_port()}"}
        if size:
            changes[r"accepted_payload_size \d+"] = f"accepted_payload_size {size}"
        for pattern, replacement in changes.items():
            config, count = re.subn(pattern, replacement, config)
            assert count == 1, f"the guide has {pattern} {count} times"
        file = pathlib.Path(f"{name}.cfg")
        file.write_text(f"global\n    stats socket {self.socket} level admin\n{config}")
        self.process = Process(f"haproxy-{name}", [*peers.command("haproxy"), "-db", "-f", file])

    def up(self) -> dict[str, str]:
        """The servers that are up, each with its address."""
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(30)
            try:
                client.connect(str(self.socket))
            except (FileNotFoundError, ConnectionRefusedError):
                return {}
            client.sendall(b"show stat -1 4 -1\n")
            with client.makefile() as lines:
                rows = list(csv.DictReader(lines))
        return {row["svname"]: row["addr"] for row in rows if row["status"].startswith("UP")}

    def taken_down(self) -> list[str]:
        lines: list[str] = self.process.log.read_text().splitlines()
        return [line for line in lines if "DOWN" in line]


def listen(addresses: list[str]) -> int:
    """Accepts the health checks of HAProxy at each address. Returns the port."""
    port: int = free_port()
    selector = selectors.DefaultSelector()
    for address in addresses:
        listener = socket.create_server((address, port))
        selector.register(listener, selectors.EVENT_READ, listener)

    def accept() -> None:
        while True:
            for key, _ in selector.select():
                with contextlib.suppress(ConnectionError):  # HAProxy resets its connections
                    key.data.accept()[0].close()

    threading.Thread(target=accept, daemon=True).start()
    return port


def observe(agent: Agent, proxies: dict[HAProxy, int]) -> None:
    def have_all() -> bool:
        return all(len(set(proxy.up().values())) == count for proxy, count in proxies.items())

    wait("HAProxy has the instances", have_all)
    first = {proxy: proxy.up() for proxy in proxies}
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        time.sleep(2)
        for proxy, servers in first.items():
            if proxy.taken_down() or proxy.up() != servers:
                raise SystemExit(f"FAILED: HAProxy has changed its servers: {proxy.process.log}")
    for proxy, count in proxies.items():
        print(f"HAProxy, {proxy.name} replies: {count} servers, none down in {SECONDS} s")

    # It must have been following the service all along.
    gone = min(set.intersection(*(set(servers.values()) for servers in first.values())))
    agent.put(f"/v1/agent/service/deregister/{gone.split(':')[0]}")
    wait("HAProxy drops an instance", lambda: all(gone not in p.up().values() for p in proxies))


def share_one_host() -> None:
    agent = Agent("shared").start()
    for number in range(3):
        service = {"Name": "web", "ID": f"web-{number}", "Port": listen(["127.0.0.1"])}
        agent.put("/v1/agent/service/register", service)

    proxy = HAProxy("shared", agent.dns, None)
    wait("HAProxy uses three instances on one host", lambda: len(set(proxy.up().values())) == 3)
    print("HAProxy uses three instances on one host")


def main() -> None:
    share_one_host()
    addresses = [f"127.1.0.{n + 1}" for n in range(INSTANCES)]
    port = listen(addresses)
    agent = Agent("haproxy").start()
    for address in addresses:
        service = {"Name": "web", "ID": address, "Address": address, "Port": port}
        agent.put("/v1/agent/service/register", service)
    catalog = "/v1/catalog/service/web"
    wait("all are known", lambda: agent.get(catalog)[1].count('"ServiceID"') == INSTANCES)
    kinds = [("whole", None, INSTANCES), ("truncated", SMALL_BYTES, SMALL_INSTANCES)]
    observe(agent, {HAProxy(name, agent.dns, size): count for name, size, count in kinds})


if __name__ == "__main__":
    main()
