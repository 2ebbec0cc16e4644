"""Measures how soon each view of the dashboard appears, and what its viewers cost the agent."""

import argparse
import contextlib
import json
import os
import statistics
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass

from crowd import CONFLICTS, EARLY_MEMBERS, FLAGS, LOCKS, TRACED_KEY, Crowd, key, report
from provenance import release

from tests.dashboard import browser
from tests.dashboard.tab import Tab
from tests.harness import isolation, peers

LOADS, VIEWERS = 3, 10
POLL_SECONDS = 2
# Notes the time since the navigation began, after the first frame that has all the texts.
STOPWATCH = """
new MutationObserver((_, observer) => {
  const text = document.querySelector("main")?.textContent ?? "";
  if (!TEXTS.every((part) => text.includes(part))) return;
  observer.disconnect();
  requestAnimationFrame(() => setTimeout(() => { window.shown = performance.now(); }));
}).observe(document, { subtree: true, childList: true, characterData: true });
"""


@dataclass
class View:
    name: str
    path: str
    texts: list[str]  # from each answer that the view needs


def views(crowd: Crowd) -> list[View]:
    """The viewers take the first ten."""
    last, needle = crowd.members[-1].name, key(crowd.keys - 1)
    return [
        View("overview", "/", ["asia-1", "passing"]),
        View("services", "/#/services", ["web", "service-00"]),
        View("a service with many instances", "/#/services/web", ["n0004", ":8080"]),
        View("nodes", "/#/nodes", ["n0001"]),
        View("a node", "/#/nodes/n0005", ["service-02"]),
        View("a folder with half of the keys", "/#/keys?keyspace=kv&prefix=users/", ["000002"]),
        View(
            "a key, with its spread",
            f"/#/key?keyspace=kv&key={TRACED_KEY}",
            [last, "the last write."],
        ),
        View("conflicts", "/#/conflicts", [f"disputed/{CONFLICTS - 1}"]),
        View("flags", "/#/flags", ["flag-00"]),
        View("locks", "/#/locks", ["locks/job-000", "The leader is"]),
        View("the top folder", "/#/keys?keyspace=kv&prefix=", ["users/", "apps/"]),
        View("a search of all keys", f"/#/keys?keyspace=kv&search={needle[-6:]}", [needle]),
        View("a search of all nodes", f"/#/nodes?search={last}", [crowd.members[-1].gossip]),
    ]


@contextlib.contextmanager
def opened(chromium: browser.Browser, crowd: Crowd, view: View) -> Iterator[Tab]:
    tab = Tab(chromium, f"http://{crowd.watched.http}")
    source = STOPWATCH.replace("TEXTS", json.dumps(view.texts))
    tab.call("Page.addScriptToEvaluateOnNewDocument", source=source)
    tab.open(view.path)
    tab.until(f"{view.name} shows {view.texts}", lambda: tab.ask("window.shown"))
    yield tab
    tab.finish("status of 504 .*/trace/")  # the view names the members that answer too late


def load_ms(chromium: browser.Browser, crowd: Crowd, view: View) -> float:
    with opened(chromium, crowd, view) as tab:
        return float(tab.ask("window.shown"))


def cpu_percent(crowd: Crowd, seconds: float) -> float:
    began, used = time.monotonic(), crowd.watched.cpu_seconds()
    time.sleep(seconds)
    return 100 * (crowd.watched.cpu_seconds() - used) / (time.monotonic() - began)


def with_viewers(chromium: browser.Browser, crowd: Crowd, seconds: float) -> tuple[float, float]:
    """The CPU of the agent, and the requests per second."""
    with contextlib.ExitStack() as stack:
        tabs = [stack.enter_context(opened(chromium, crowd, it)) for it in views(crowd)[:VIEWERS]]
        time.sleep(POLL_SECONDS)
        before = [len(tab.requests()) for tab in tabs]
        percent = cpu_percent(crowd, seconds)
        made = [len(tab.requests()) - count for tab, count in zip(tabs, before, strict=True)]
        for tab, count in zip(tabs, made, strict=True):
            tab.require(
                count >= seconds / POLL_SECONDS / 2, f"only {count} requests in {seconds} s"
            )
    return percent, sum(made) / seconds


def measure(chromium: browser.Browser, crowd: Crowd, seconds: float) -> str:
    rows = []
    for view in views(crowd):
        times = [load_ms(chromium, crowd, view) for _ in range(LOADS)]
        median, slowest = statistics.median(times), max(times)
        rows.append(f"| {view.name} | {median:.0f} | {slowest:.0f} |")
        report(rows[-1])
    before = cpu_percent(crowd, seconds / 2)
    viewed, rate = with_viewers(chromium, crowd, seconds)
    idle = (before + cpu_percent(crowd, seconds / 2)) / 2
    members = crowd.watched.ask("GET", "/v1/tidings/members")
    alive = sum(member["status"] in ["alive", "suspect"] for member in members)
    if alive != len(crowd.members):
        raise SystemExit(f"FAILED: only {alive} of {len(crowd.members)} members are alive")
    version = chromium.call("Browser.getVersion")["product"].split("/")[1].split(".")[0]
    table = "\n".join(rows)
    return f"""\
# The dashboard in a large cluster

Measured with {release()}. \
{alive:,} real agents and headless Chromium {version} share a
machine with {os.cpu_count()} cores, and talk over loopback without encryption.
The first {min(alive, EARLY_MEMBERS)} agents have one service instance each.
There are {FLAGS} flags, {CONFLICTS} conflicts, three voters and {LOCKS} locks.

The measured agent holds {crowd.keys:,} keys of 100 bytes. A copy for each member would not fit into
memory, so all agents turn off `gossip` and `anti_entropy` before it gets them. The key whose spread
is shown has reached all members before that.
The measured agent has the profile `lan`, and the others `wan`. No data changes during the run.

## Time until a view shows its data

The time runs from the start of the navigation to the first frame with the data. Each view is loaded
{LOADS} times, each time in a new window with an empty cache.

| view | median, ms | slowest, ms |
|---|--:|--:|
{table}

## The cost of {VIEWERS} viewers

Each of the first {VIEWERS} views is open in a visible window for {seconds:.0f} s. Together they
make {rate:.1f} requests per second. The agent is measured without viewers for half as long before,
and again afterwards. CPU time is the scheduler's count, over all threads.

| CPU time of the agent | % of a core |
|---|--:|
| without viewers | {idle:.2f} |
| with viewers | {viewed:.2f} |
| the difference | {viewed - idle:.2f} |
"""


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/dashboard/run", description=__doc__)
    parser.add_argument("--members", type=int, default=1000)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--seconds", type=int, default=20, help="how long the viewers stay")
    options = parser.parse_args()
    if options.members < 10 or options.keys < 10 or options.seconds < 2 * POLL_SECONDS:
        parser.error(f"expected at least 10 members, 10 keys and {2 * POLL_SECONDS} seconds")
    if not isolation.PLACE:
        peers.install(["chromium"])
        os.nice(-10)  # other work should not delay the agents
    sys.exit(isolation.isolated("bench/dashboard", lambda: run(options), on_disk=True))


def run(options: argparse.Namespace) -> None:
    crowd = Crowd(options.members, options.keys)
    with browser.started() as chromium:
        print(measure(chromium, crowd, options.seconds), end="")


if __name__ == "__main__":
    main()
