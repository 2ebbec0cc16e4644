"""The service instances of a fleet, whose health the benchmark reports through TTL checks."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

from secure_hosts import Member

from tests.harness import wait_long

PER_HOST = 20
PER_SERVICE = 10
PORT = 8080


@dataclass
class Instance:
    host: Member
    number: int
    is_passing: bool = True

    @property
    def service(self) -> str:
        return f"service-{self.number // PER_SERVICE}"

    @property
    def id(self) -> str:
        return f"{self.service}-{self.number}"

    def register(self) -> None:
        definition = {
            "Name": self.service,
            "ID": self.id,
            "Port": PORT,
            "Tags": ["http", "production"],
            "Meta": {"version": "1"},
            "Check": {"TTL": "10h", "Status": "passing"},
        }
        self.host.ask("PUT", "/v1/agent/service/register", definition)

    def flip(self) -> None:
        self.is_passing = not self.is_passing
        result = "pass" if self.is_passing else "fail"
        self.host.ask("PUT", f"/v1/agent/check/{result}/service:{self.id}")


def deploy(hosts: Sequence[Member], per_host: int = PER_HOST) -> list[Instance]:
    numbers = range(len(hosts) * per_host)
    instances = [Instance(hosts[number % len(hosts)], number) for number in numbers]

    # Host by host, so that registrations share a version and do not overload the machine.
    with ThreadPoolExecutor(PER_HOST) as pool:
        for first in range(len(hosts)):
            list(pool.map(Instance.register, instances[first :: len(hosts)]))
    return instances


def wait_until_known(members: Sequence[Member], instances: Sequence[Instance]) -> None:
    """Each member must show exactly the health that was last reported."""
    passing = {instance.id for instance in instances if instance.is_passing}

    def agrees(member: Member) -> bool:
        checks = member.ask("GET", "/v1/health/state/passing")
        return {check["ServiceID"] for check in checks if check["ServiceID"]} == passing

    for member in members:
        wait_long(f"{member.name} knows the health of all instances", partial(agrees, member))
