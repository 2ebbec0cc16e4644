"""The part `day`: how long lookups are wrong during the events of an ordinary day."""

import json
import signal
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

import fleets
import router
import secure_hosts
from backends import SERVICE, Backend, Mistakes, State, counting, offered
from figures import Figures
from secure_hosts import ADMINISTRATORS, Member

from tests.harness import wait_long

HOSTS = 12
NEWCOMER = "newcomer"
# As in "Restarting without leaving" of the manual.
RESTARTING = {"leave_on_terminate": False}
REFUSED_WAIT = {"gossip": {"refused_wait": "5s"}}


class Day:
    """The first zone has the servers and the observer. Each host of the other two offers `web`."""

    def __init__(self, members: list[Member], newcomer: Sequence[str]) -> None:
        self.members = members
        self.observer = members[ADMINISTRATORS]
        self.backends = [Backend(member) for member in members[ADMINISTRATORS + 1 :]]
        self.commands = {member: member.command for member in members}
        self.newcomer = newcomer
        for backend in self.backends:
            backend.member.ask("PUT", "/v1/agent/service/register", SERVICE)

    def measure(self, event: Callable[["Day"], None]) -> Mistakes:
        """Restores all hosts first, which is not measured."""
        router.silence([])
        for backend in self.backends:
            backend.state = State.HEALTHY
            if backend.member.process.poll() is not None:
                self.start(backend.member)

        addresses = {backend.member.address for backend in self.backends}
        wait_long("all instances pass", lambda: offered(self.observer) == addresses)
        time.sleep(5)
        with counting(self.observer, self.backends) as mistakes:
            event(self)
        return mistakes

    def start(self, member: Member) -> None:
        def answers() -> bool:
            fleets.relaunch_crashed_consul([member])
            try:
                return offered(member) is not None
            except ConnectionError:
                return False

        member.launch(self.commands[member])
        wait_long(f"{member.name} answers", answers)

    def vanish(self, backends: Sequence[Backend]) -> None:
        router.silence([backend.member for backend in backends])
        for backend in backends:
            backend.state = State.DEAD
            stop(backend.member, signal.SIGKILL)

    def restart_in_turn(self) -> None:
        for backend in self.backends * 3:
            stop(backend.member, signal.SIGTERM)
            self.start(backend.member)
            time.sleep(1)
        time.sleep(20)

    def reboot(self) -> None:
        backend = self.backends[0]
        self.vanish([backend])
        time.sleep(30)

        router.silence([])
        self.start(backend.member)
        time.sleep(15)
        backend.state = State.HEALTHY
        time.sleep(15)

    def scale_in_with_leave(self) -> None:
        for backend in self.backends[1:3]:
            backend.state = State.RETIRING
            stop(backend.member, signal.SIGINT)
            backend.state = State.DEAD
        time.sleep(10)

    def scale_in_without_leave(self) -> None:
        self.vanish(self.backends[3:5])
        time.sleep(40)

    def lose_zone(self) -> None:
        self.vanish(self.backends[-HOSTS // router.ZONES :])
        time.sleep(40)

    def reuse_address(self) -> None:
        backend = self.backends[-1]
        self.vanish([backend])
        time.sleep(1)

        router.silence([])
        backend.member.launch(self.newcomer)
        time.sleep(30)
        stop(backend.member, signal.SIGINT)

    def pause(self) -> None:
        backend = self.backends[1]
        backend.state = State.DEAD
        backend.member.process.send_signal(signal.SIGSTOP)
        time.sleep(15)

        backend.member.process.send_signal(signal.SIGCONT)
        backend.state = State.HEALTHY
        time.sleep(15)

    def lose_most(self) -> None:
        self.vanish(self.backends)
        time.sleep(60)


ORDINARY = {
    "three rolling restarts of the eight agents": Day.restart_in_turn,
    "a reboot of 30 s, after which the service hangs for 15 s": Day.reboot,
    "scale-in by two hosts that leave": Day.scale_in_with_leave,
    "scale-in by two hosts that vanish": Day.scale_in_without_leave,
    "a zone of four hosts vanishes": Day.lose_zone,
    "a host vanishes, and a new member gets its address 1 s later": Day.reuse_address,
    "a host is paused for 15 s": Day.pause,
}
TOTAL = "**all of these**"
EXCEPTIONAL = "the first minute after all eight hosts have vanished"


def section(quick: bool) -> str:
    events = dict(list(ORDINARY.items())[-2:]) if quick else ORDINARY
    systems = {"Tidings": day_of_tidings, "Consul": day_of_consul}
    figures = Figures(*systems)
    for system, begin in systems.items():
        name = f"day-{system[0].lower()}"
        with fleets.hosts(name, HOSTS) as members:
            for row, mistakes in live(begin(name, members), events).items():
                figures.add(f"{row}: dead offered", system, round(mistakes.dead_offered, 1))
                figures.add(f"{row}: healthy hidden", system, round(mistakes.healthy_hidden, 1))

    return f"""{figures}

The rows count the instance-seconds in which a dead backend is offered, or a healthy one is hidden.
Eight of {HOSTS} hosts offer a service, with an HTTP check every 10 s. A client at an ordinary agent
asks for its passing instances ten times a second, and keeps its last list after an error. A backend
counts as dead while it hangs or its host is paused. Agents of both systems restart without leaving,
and Tidings has `refused_wait = "5s"`. Each event runs once. The last event shows the price of
[keeping the backends in a network partition]\
(../../docs/guides/services.md#lookups-during-a-network-partition).
"""


def live(day: Day, events: Mapping[str, Callable[[Day], None]]) -> dict[str, Mistakes]:
    rows = {}
    for row, event in events.items():
        rows[row] = day.measure(event)
        print(f"{row}: {rows[row]}", file=sys.stderr)

    dead_offered = sum(mistakes.dead_offered for mistakes in rows.values())
    healthy_hidden = sum(mistakes.healthy_hidden for mistakes in rows.values())
    rows[TOTAL] = Mistakes(dead_offered, healthy_hidden)
    rows[EXCEPTIONAL] = day.measure(Day.lose_most)

    router.silence([])  # the next system has the same addresses
    return rows


def day_of_tidings(name: str, members: list[Member]) -> Day:
    folder = Path(name)
    for number, member in enumerate(members):
        tags = {"zone": f"zone-{fleets.zone_of(number, HOSTS)}"}
        member.settings = {"tags": tags, **RESTARTING, **REFUSED_WAIT}
    secure_hosts.start_cluster(members, folder)

    # `setup` gives no address to two hosts, so the newcomer moves there afterwards.
    replaced = members[-1]
    secure_hosts.setup(members[0], folder, "add", f"{NEWCOMER}=10.9.9.9")
    file = folder.resolve() / "hosts" / NEWCOMER / "agent.toml"
    file.write_text(file.read_text().replace("10.9.9.9", replaced.address))
    secure_hosts.adapt(file, replaced.settings)
    old_file = str(file.parent.parent / replaced.name / "agent.toml")
    return Day(members, [word.replace(old_file, str(file)) for word in replaced.command])


def day_of_consul(name: str, members: list[Member]) -> Day:
    commands, token = fleets.prepare_consul(name, members, lambda _member, _token: {**RESTARTING})
    fleets.start_all_of_consul(members, commands, token)

    *words, old_file = commands[-1]
    file = Path(name, f"{NEWCOMER}.json").resolve()
    own = {"node_name": NEWCOMER, "data_dir": str(file.with_suffix(""))}
    file.write_text(json.dumps(json.loads(Path(old_file).read_text()) | own))
    return Day(members, [*words, str(file)])


def stop(member: Member, how: signal.Signals) -> None:
    member.process.send_signal(how)
    wait_long(f"{member.name} has ended", partial(has_ended, member), 0.01)


def has_ended(member: Member) -> bool:
    return member.process.poll() is not None
