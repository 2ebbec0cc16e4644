"""Joins network namespaces through tun devices, delays every packet, and counts the bytes."""

import fcntl
import heapq
import multiprocessing
import os
import select
import struct
import time
from collections.abc import Sequence

from tests.harness import Sandbox, call, network_of

ROUND_TRIP = 0.15
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
SITE_OF_DESTINATION = 18  # in the IPv4 header: the third byte of the address


def address(site: int) -> str:
    return f"10.77.{site}.1"


class DelayLine:
    """It has a process of its own, so that the clients' threads cannot hold up packets."""

    def __init__(self, networks: Sequence[Sandbox], round_trip: float = ROUND_TRIP) -> None:
        self.round_trip = round_trip
        self.devices = [add_device(it, address(site)) for site, it in enumerate(networks)]
        self.counters = multiprocessing.RawArray("q", len(networks))
        self.process = multiprocessing.get_context("fork").Process(target=self.carry)
        self.process.start()
        for device in self.devices:
            os.close(device)

    def sent(self) -> list[int]:
        """The bytes that have left each site, with their IP headers."""
        return list(self.counters)

    def close(self) -> None:
        self.process.kill()
        self.process.join()

    def arrival(self, _source: int, _packet: bytes, /) -> float | None:
        """When a packet that is sent now arrives, unless it is lost."""
        return time.monotonic() + self.round_trip / 2

    def carry(self) -> None:
        os.nice(-5)
        sites = {device: site for site, device in enumerate(self.devices)}
        on_the_way: list[tuple[float, bytes]] = []
        while True:
            pause = max(0, on_the_way[0][0] - time.monotonic()) if on_the_way else None
            for device in select.select(self.devices, [], [], pause)[0]:
                packet = os.read(device, 2048)
                if packet[0] >> 4 == 4:  # the kernel also looks for IPv6 routers
                    self.counters[sites[device]] += len(packet)
                    if arrival := self.arrival(sites[device], packet):
                        heapq.heappush(on_the_way, (arrival, packet))
            while on_the_way and on_the_way[0][0] <= time.monotonic():
                packet = heapq.heappop(on_the_way)[1]
                os.write(self.devices[packet[SITE_OF_DESTINATION]], packet)


def add_device(network: Sandbox, own: str) -> int:
    with network_of(network.pid):
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"wan", IFF_TUN | IFF_NO_PI))
        call(["ip", "link", "set", "wan", "txqueuelen", 10_000, "up"])  # so that no burst is lost
        call(["ip", "address", "add", f"{own}/16", "dev", "wan"])
    return device
