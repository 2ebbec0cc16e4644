"""How soon watchers see a change in another site, and what crosses between the sites for it."""

import contextlib
import time
from collections.abc import Callable, Sequence

from federations import INSTANCES, SYSTEMS, Federation, running
from figures import Figures
from watchers import WATCHERS, Watchers

from tests.harness import require

PERIOD = 2  # seconds from one change of a system to its next


def section(quick: bool) -> str:
    changes, figures = 4 if quick else 10, Figures(*SYSTEMS)
    with running(*map(Federation, SYSTEMS)) as both:
        for federation in both:
            federation.sites[1].fill("web")
        time.sleep(10)  # the gossip about the joins ends
        unread, _ = traffic(both, lambda: time.sleep(changes * PERIOD))
        for system, rate in zip(SYSTEMS, unread, strict=True):
            figures.add("B/s while nobody reads", system, rate)
        # Consul goes on refreshing its cache without readers, so that mode comes last.
        for mode in ["stale", "cached"]:
            measure(both, mode, changes, figures)
    return f"""{figures}

One site has a service with {INSTANCES} instances. {WATCHERS} watchers follow it with blocking
queries at the member of another site. One instance fails or recovers every {PERIOD} s, {changes}
times, and the systems take turns. A time runs from the start of the write until the last watcher
has the list. With `cached`, Consul's agent sends one query for all its watchers, so one agent is
its best case. The bytes of a change are those beyond the traffic of waiting watchers.
Consul 1.9 added streaming, which should send far fewer bytes here, but was not measured."""


def measure(both: Sequence[Federation], mode: str, changes: int, figures: Figures) -> None:
    def change_in_turns() -> None:
        began = time.monotonic()
        for turn in range(2 * changes):
            taken = groups[turn % 2].change()
            figures.add(f"`{mode}`: ms until a change is seen", SYSTEMS[turn % 2], taken)
            time.sleep(max(0, began + (turn + 1) * PERIOD / 2 - time.monotonic()))

    with contextlib.ExitStack() as stack:
        groups = [stack.enter_context(Watchers(it, mode)) for it in both]
        for group in groups:
            group.change()  # ends the queries that earlier watchers have left at Consul's servers
        time.sleep(PERIOD)
        waiting, _ = traffic(both, lambda: time.sleep(changes * PERIOD))
        changing, seconds = traffic(both, change_in_turns)
    for system, group, idle, busy in zip(SYSTEMS, groups, waiting, changing, strict=True):
        require(not group.errors, f"{system}: a watcher got {group.errors[:1]}")
        figures.add(f"`{mode}`: B/s while the watchers wait", system, idle)
        figures.add(f"`{mode}`: B/s during the changes", system, busy)
        figures.add(f"`{mode}`: bytes of one change", system, (busy - idle) * seconds / changes)


def traffic(both: Sequence[Federation], work: Callable[[], None]) -> tuple[list[float], float]:
    """The bytes per second between the sites of each system, and the duration of the work."""
    before, began = [it.sent() for it in both], time.monotonic()
    work()
    seconds = time.monotonic() - began
    return [(it.sent() - sent) / seconds for it, sent in zip(both, before, strict=True)], seconds
