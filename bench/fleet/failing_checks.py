"""The part `health`: from a failed check until a watcher at every agent knows, beside Consul."""

import contextlib
import itertools
import random
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import fleets
import router
from figures import Figures
from instances import PER_HOST, PER_SERVICE, Instance, deploy, wait_until_known
from metering import growth, paced
from secure_hosts import ADMINISTRATORS, Member
from watching import Watcher, running

from tests.harness import usage, wait

SYSTEMS = {"Tidings": fleets.tidings, "Consul": fleets.consul}
RULES = 'service_prefix "" { policy = "read" }\nnode_prefix "" { policy = "read" }'
OTHER_WATCHES = 4
FLAP_SECONDS = 5
FLAPPING_CLIENTS = 10
PAUSE = 0.53  # no multiple of a timer of either system, so that trials meet all its phases


class Workload:
    """The same instances, watchers and changes for either system."""

    def __init__(self, members: list[Member]) -> None:
        self.members = members
        secret = reading_token(members)
        self.instances = deploy(members)
        wait_until_known(members, self.instances)

        # The last service is on ordinary hosts. It never flaps, so its changes are the trials.
        self.timed = self.instances[-PER_SERVICE:]
        self.timers = [Watcher(member, self.timed[0].service, secret) for member in members]

        chance = random.Random(1)
        others = self.instances[:-PER_SERVICE]
        services = [instance.service for instance in others[::PER_SERVICE]]
        self.unsteady = chance.sample(others, len(self.instances) // 10)
        self.flips: list[Instance] = []
        self.watchers = self.timers + [
            Watcher(member, service, secret)
            for member in members
            for service in chance.sample(services, OTHER_WATCHES)
        ]

    def flip(self, instance: Instance) -> None:
        instance.flip()
        self.flips.append(instance)

    def time_failures(self, trials: int, record: Callable[[float], object]) -> None:
        """Each instance recovers before the next one fails."""
        for step in paced(2 * trials, PAUSE):
            instance = self.timed[step // 2 % PER_SERVICE]
            began = time.time()
            self.flip(instance)

            known = self.wait_for_timers()
            if not instance.is_passing:
                record((known - began) * 1000)

    def wait_for_timers(self) -> float:
        """Returns when the last of them got the right answer."""
        expected = sum(instance.is_passing for instance in self.timed)

        def late() -> list[str]:
            return [timer.name for timer in self.timers if timer.sight.instances != expected]

        wait(lambda: f"{expected} instances for {late()}", lambda: not late())
        return max(timer.sight.since for timer in self.timers)

    @contextlib.contextmanager
    def flapping(self) -> Iterator[None]:
        """Keeps to a schedule, so that a slower system gets no less work."""
        is_over = threading.Event()
        began = time.monotonic()
        pause = FLAP_SECONDS / len(self.unsteady)

        def keep_flipping(first: int) -> None:
            for number in itertools.count(first, FLAPPING_CLIENTS):
                if is_over.wait(began + number * pause - time.monotonic()):
                    return
                self.flip(self.unsteady[number % len(self.unsteady)])

        assert len(self.unsteady) % FLAPPING_CLIENTS == 0, "two clients would share an instance"
        with ThreadPoolExecutor(FLAPPING_CLIENTS) as pool:
            clients = [pool.submit(keep_flipping, first) for first in range(FLAPPING_CLIENTS)]
            try:
                time.sleep(FLAP_SECONDS)
                yield
            finally:
                is_over.set()
            for client in clients:
                client.result()

    def read(self) -> dict[str, float]:
        counters = router.counters()
        cpu = [usage.cpu_seconds(member.process.pid) * 1000 for member in self.members]
        written = sum(usage.written_bytes(member.process.pid) for member in self.members)
        return {
            "changes a second": len(self.flips),
            "CPU time of all agents, ms/s": sum(cpu),
            "CPU time of the voters or servers, ms/s": sum(cpu[:ADMINISTRATORS]),
            "CPU time of the clients, ms/s": time.process_time() * 1000,
            "traffic of all agents, kB/s": counters["sent"]["bytes"] / 1000,
            "written to disk by all agents, kB/s": written / 1000,
        }


def reading_token(members: list[Member]) -> str:
    members[0].ask("PUT", "/v1/acl/policy", {"Name": "reader", "Rules": RULES})
    token = members[0].ask("PUT", "/v1/acl/token", {"Policies": [{"Name": "reader"}]})
    for member in members:
        wait(f"{member.name} has the token", partial(member.accepts, token["SecretID"]))
    return str(token["SecretID"])


def measure(workload: Workload, trials: int, figures: Figures, system: str) -> None:
    def meter(phase: str, work: Callable[[], object]) -> None:
        print(f"measuring {system}: {phase}", file=sys.stderr)
        used = growth(workload.read, work)
        for row in used.amounts:
            figures.add(f"{phase}: {row}", system, used.rate(row))

    def meter_trials(phase: str) -> None:
        record = partial(figures.add, f"{phase}: until all watchers know, ms", system)
        meter(phase, partial(workload.time_failures, trials, record))

    rest = partial(time.sleep, trials * PAUSE)
    with running(workload.watchers):
        workload.wait_for_timers()
        rest()
        meter_trials("calm")
        meter("idle", rest)
        with workload.flapping():
            meter_trials("flapping")

    wait_until_known(workload.members, workload.instances)


def section(quick: bool) -> str:
    size = 10 if quick else 50
    trials = 4 if quick else 20
    figures = Figures(*SYSTEMS)
    for system, start in SYSTEMS.items():
        with start(system.lower(), size) as members:
            measure(Workload(members), trials, figures, system)

    return f"""{figures}

The systems run one after the other, with {size} agents each. {ADMINISTRATORS} of Consul's are
servers, with `raft_multiplier = 1`. It has mutual TLS between agents, encrypted gossip, and ACLs
that deny by default. Its later releases can stream changes to their agents, and were not measured.

Each agent has {PER_HOST} instances with TTL checks, and a service has {PER_SERVICE} instances. At
each agent, clients with a reading token follow the timed service and {OTHER_WATCHES} random others.
They use blocking queries over HTTP on loopback, with `?stale`, which is cheaper for Consul. Its
work grows with the watchers of a changed service, while Tidings brings each change to every agent.
So fewer watchers would favour Consul, and more would favour Tidings.

In each of {trials} trials, one instance of the timed service fails, and then recovers. The time
runs from before the request that reports the failure until the last watcher's answer has reached
its socket. The kernel stamps that moment, so the watchers' own speed does not count. While
flapping, a tenth of all checks change every {FLAP_SECONDS} s too. At the end, every agent must show
the right health of every instance. All agents take turns on the same cores, so the times follow
their total work.
"""
