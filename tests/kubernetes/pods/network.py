"""The pod network and its name server. The test itself is a pod on it, in another namespace."""

import ipaddress
import itertools
import socket
import struct
import threading
import time
from pathlib import Path

from tests.harness import call, require

DOMAIN = "svc.cluster.local"
# Seconds until the name server knows a change. Until then it gives the old address, or none.
LAG = 2
TYPES = {socket.AF_INET: 1, socket.AF_INET6: 28}


class Network:
    def __init__(self, prefix: str) -> None:
        self.range = ipaddress.ip_network(prefix)
        self.family = socket.AF_INET if self.range.version == 4 else socket.AF_INET6
        self.unused = (str(address) for address in self.range.hosts())
        self.own = next(self.unused)
        self.records: list[tuple[float, str, str | None]] = []
        self.ports = itertools.count()
        call(["ip", "link", "add", "pods", "address", mac(self.own), "up", "type", "bridge"])
        call(self.assign(self.own, "pods"))
        server = socket.socket(self.family, socket.SOCK_DGRAM)
        server.bind((self.own, 53))
        threading.Thread(target=self.serve, args=[server], daemon=True).start()
        Path("resolv.conf").write_text(self.resolv_conf("default"))
        call(["mount", "--bind", "resolv.conf", "/etc/resolv.conf"])

    def assign(self, address: str, device: str) -> list[str]:
        command = ["ip", "address", "add", f"{address}/{self.range.prefixlen}", "dev", device]
        return command + ["nodad"] * (self.family == socket.AF_INET6)

    def connect(self, pid: int, address: str) -> str:
        """Gives the network namespace of a process an address. Returns its port on the bridge."""
        port, inside = f"pod{next(self.ports)}", ["nsenter", "--target", str(pid), "--net"]
        peer = ["peer", "eth0", "address", mac(address), "netns", str(pid)]
        call(["ip", "link", "add", port, "master", "pods", "up", "type", "veth", *peer])
        call([*inside, "ip", "link", "set", "eth0", "up"])
        call([*inside, *self.assign(address, "eth0")])
        call([*inside, "ip", "route", "add", "default", "via", self.own])
        return port

    def resolv_conf(self, namespace: str) -> str:
        search = f"{namespace}.{DOMAIN} {DOMAIN} cluster.local"
        return f"search {search}\nnameserver {self.own}\noptions ndots:5\n"

    def publish(self, name: str, address: str | None, lag: float = LAG) -> None:
        self.records.append((time.monotonic() + lag, f"{name}.{DOMAIN}", address))

    def serve(self, server: socket.socket) -> None:
        while True:
            query, client = server.recvfrom(512)
            server.sendto(self.answer(query), client)

    def answer(self, query: bytes) -> bytes:
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode().lower())
            at += 1 + length
        known = {name: it for since, name, it in self.records if since <= time.monotonic()}
        address, kind, record = known.get(".".join(labels)), TYPES[self.family], b""
        if address and query[at + 1 : at + 3] == struct.pack("!H", kind):
            data = socket.inet_pton(self.family, address)
            record = struct.pack("!HHHIH", 0xC00C, kind, 1, 5, len(data)) + data
        flags = 0x8580 if address else 0x8583  # the second one is NXDOMAIN
        header = query[:2] + struct.pack("!5H", flags, 1, bool(record), 0, 0)
        return header + query[12 : at + 5] + record

    def look_up(self, name: str, server: tuple[str, int]) -> str:
        """Asks another name server for a name that has one address."""
        labels = b"".join(bytes([len(it)]) + it.encode() for it in [*name.split("."), ""])
        query = struct.pack("!6H", 1, 0, 1, 0, 0, 0) + labels
        with socket.socket(self.family, socket.SOCK_DGRAM) as client:
            client.settimeout(30)
            client.sendto(query + struct.pack("!HH", TYPES[self.family], 1), server)
            reply = client.recv(512)
        require(reply[6:12] == struct.pack("!3H", 1, 0, 0), f"one record for {name}: {reply!r}")
        return socket.inet_ntop(self.family, reply[-self.range.max_prefixlen // 8 :])


def mac(address: str) -> str:
    """It follows the address, because a real network plugin corrects the neighbours' caches."""
    return "02:00:" + ipaddress.ip_address(address).packed[-4:].hex(":")


def authority(address: str, port: int) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
