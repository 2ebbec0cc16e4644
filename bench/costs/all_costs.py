"""Measures each kind of request and of waiting at two sizes. Start it with bench/costs/run."""

import argparse
import os
import resource
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

import cost_meters
import cost_table
import sections
from cost_meters import Cost
from cost_servers import CONSUL, OURS, Server, add_sessions_with_checks, started
from figures import number
from provenance import conditions

from tests.harness import CHECKOUT, real_consul
from tests.harness.access import make_certificates
from tests.harness.isolation import isolated

SIZES, QUICK_SIZES = (100, 1000), (20, 200)
# A row is marked if it exceeds one of these.
SHARE_OF_CONSUL_MAX, SHARE_FOR_WRITES_MAX = 0.5, 1
GROWTH_MAX = 12
WATCHED_MAX = 2

REQUESTS, WATCHERS, IDLE = "Requests", "A change beside watchers", "An idle second"
FIGURES = "\n## Figures\n"


class Trial(NamedTuple):
    table: str
    title: str
    measure: Callable[[Server], Cost]
    is_shown: bool = True
    has_consul: bool = True
    writes: bool = False


def idle_with_sessions(server: Server) -> Cost:
    add_sessions_with_checks(server)
    return cost_meters.of_idle_second(server)


def trials(words: list[str], authority: str) -> list[Trial]:
    is_chosen = partial(cost_table.is_chosen, words)
    rows = cost_table.read()
    chosen = [row for row in rows if is_chosen(row.part, row.title)]
    blocking = [row for row in rows if row.change not in cost_table.NO_WAITING]
    watched = [row for row in blocking if is_chosen("watchers", row.waiting_title)]

    found = []
    if is_chosen("idle", title := "the leader"):
        found.append(Trial(IDLE, title, cost_meters.of_idle_second))
    for row in cost_table.needed(rows, chosen):
        measure = partial(cost_meters.of_request, row=row)
        has_consul, writes = row.asked == "both", row.method != "GET"
        found.append(Trial(REQUESTS, row.title, measure, row in chosen, has_consul, writes))
    for curve in ["X25519", "prime256v1", "secp384r1"]:
        if is_chosen("tls", title := f"a TLS handshake on {curve}"):
            shake = partial(cost_meters.of_handshake, curve=curve, authority=authority)
            found.append(Trial(REQUESTS, title, shake))
    for row in watched:
        measure = partial(cost_meters.of_waiting, row=row)
        found.append(Trial(WATCHERS, row.waiting_title, measure, True, row.asked == "both", True))
    # This is the last, because its sessions stay.
    if is_chosen("idle", title := "the leader, with sessions that name checks"):
        found.append(Trial(IDLE, title, idle_with_sessions))
    return found


def line(trial: Trial, ours: list[Cost], theirs: list[Cost]) -> str:
    small, large = ours
    growth = large.seconds / small.seconds
    shares = [one.seconds / other.seconds for one, other in zip(ours, theirs, strict=False)]
    limit = SHARE_FOR_WRITES_MAX if trial.writes else SHARE_OF_CONSUL_MAX
    above = ["Consul"] * any(share > limit for share in shares)
    above += ["growth"] * (growth > GROWTH_MAX)

    cells = [number(it) for it in [small.seconds * 1000, large.seconds * 1000, growth]]
    cells += [number(share) for share in shares] or ["", ""]
    cells += [number(large.memory / 1e6), number(large.memory / small.memory)]
    cells.append(number(large.memory / theirs[1].memory) if theirs else "")
    if large.watchers:
        above += ["watchers"] * (large.seconds > WATCHED_MAX * large.alone or large.answered > 0)
        cells += [number(large.seconds / large.alone), f"{large.answered:,}"]
        cells.append(f"{theirs[1].answered:,} of {theirs[1].watchers:,}" if theirs else "")
    return f"| {trial.title} | {' | '.join(cells)} | {', '.join(above)} |"


def table(name: str, lines: list[str]) -> str:
    columns = ["small, ms", "large, ms", "growth", "÷ Consul, small", "÷ Consul, large"]
    columns += ["memory, MB", "growth", "÷ Consul"]
    columns += ["÷ unwatched", "answered", "by Consul"] * (name == WATCHERS)
    head = [f"| | {' | '.join(columns)} | above |", "|---|" + "--:|" * len(columns) + "---|"]
    return "\n".join([f"### {name}\n", *head, *lines])


def run(options: argparse.Namespace) -> None:
    os.nice(-10)
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    certificates = make_certificates(Path.cwd())
    chosen = trials(options.rows, certificates["tls_ca_file"])
    sizes = QUICK_SIZES if options.quick else SIZES

    began, before = time.monotonic(), sections.jiffies()
    costs: dict[tuple[Trial, str], list[Cost]] = defaultdict(list)
    for size in sizes:
        for system in [OURS] if options.alone else [OURS, CONSUL]:
            print(f"{time.monotonic() - began:3.0f} s  {system}, size {size}", file=sys.stderr)
            with started(system, size, certificates) as server:
                for trial in (it for it in chosen if system == OURS or it.has_consul):
                    print(f"{time.monotonic() - began:3.0f} s    {trial.title}", file=sys.stderr)
                    costs[trial, system].append(trial.measure(server))
    total, others = (now - then for now, then in zip(sections.jiffies(), before, strict=True))

    lines = defaultdict(list)
    for it in (trial for trial in chosen if trial.is_shown):
        lines[it.table].append(line(it, costs[it, OURS], costs[it, CONSUL]))
    peer = "" if options.alone else f" Consul has the version {real_consul.VERSION}."
    summary = f"{conditions(others / total)} The sizes are {sizes[0]} and {sizes[1]:,}.{peer}"
    text = "\n\n".join([summary, *(table(name, it) for name, it in lines.items())])
    print(text)
    if options.page:
        page = CHECKOUT / options.page
        page.write_text(f"{page.read_text().partition(FIGURES)[0]}{FIGURES}\n{text}\n")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    about = "a part of a row's title, a heading of requests.txt, or watchers, idle or tls"
    parser.add_argument("rows", nargs="*", metavar="ROW", help=about)
    parser.add_argument("--page", type=Path, help="replaces the figures there, after a whole run")
    parser.add_argument("--quick", action="store_true", help="takes a fifth of both sizes")
    parser.add_argument("--alone", action="store_true", help="leaves Consul out")
    options = parser.parse_args()
    if options.page and (options.rows or options.quick or options.alone):
        parser.error("--page: expected a whole run")
    if unknown := [word for word in options.rows if not trials([word], "")]:
        parser.error(f"ROW {unknown[0]!r}: expected {about}")

    if not options.alone:
        real_consul.install()  # the run reaches no other machine
    return isolated("bench-costs", partial(run, options))


if __name__ == "__main__":
    sys.exit(main())
