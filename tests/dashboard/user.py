"""What a user does in any view, and what must hold in all of them."""

import os
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from tests.harness import TIDINGS, Agent

from .browser import Browser
from .tab import Tab

READ_TOKEN, WRITE_TOKEN = "r-3f9c0b7a51e2", "w-81d6e4c09b3a"
PHONE, TABLET, DESKTOP = 360, 800, 1280
MARKUP = "<img src=x onerror=broken=1>"
ROW = "main li.row"
LOST_AGENT = "net::ERR_(CONNECTION_|EMPTY_RESPONSE|SOCKET_NOT_CONNECTED)"
# The commands of the visible cards, each with the names of the rows above it.
COMMANDS = """[...document.querySelectorAll("main section > footer .command")].map((line) => [
  line.textContent,
  [...line.closest("section").querySelectorAll(".row > .name")].map((it) => it.textContent),
])"""
ROWS_OF_TABS = "new Set([...document.querySelectorAll('.top nav a')].map(it => it.offsetTop)).size"
SMALL_TABS = """[...document.querySelectorAll(".top nav a")]
  .filter((it) => parseFloat(getComputedStyle(it).fontSize) < 13 || it.offsetWidth < 40)
  .map((it) => it.textContent)"""
HEADER_HEIGHT = "document.querySelector('.top').offsetHeight"
# Cards hide what overflows them, so a page that does not scroll can still cut off its content.
TOO_WIDE = """[...document.querySelectorAll("#page *:not(.clipped *, .chart *)")]
  .filter((it) => it.getBoundingClientRect().right > (it.parentElement.closest("section")
    ?.getBoundingClientRect().right ?? WIDTH) + 1)
  .map((it) => it.outerHTML.slice(0, 200))
  .concat(document.documentElement.scrollWidth > WIDTH ? ["the page"] : [])"""


def write_tokens(path: Path) -> None:
    path.touch(0o600)
    path.write_text(f"read {READ_TOKEN}\nwrite {WRITE_TOKEN}\n")


def sign_in(tab: Tab, token: str) -> None:
    tab.fill("#token", token)
    tab.click("button", "Continue")


def go_to(tab: Tab, view: str) -> None:
    tab.click(".top nav a", view)
    tab.sees(view, within=".top a[aria-current]")


def follow(tab: Tab, name: str) -> None:
    """Opens the row with this name."""
    tab.click("main a.name", name)


def unfold_problems(tab: Tab) -> None:
    """Without the mouse, because a problem can end between the look and the click."""
    tab.ask("document.querySelectorAll('.explanation details').forEach(fold => fold.open = true)")


def shows_the_verdict(tab: Tab, agent: Agent) -> None:
    """The overview has the agent's verdict on the cluster word for word, and each problem once."""

    def is_told(problem: dict[str, Any], shown: str) -> bool:
        what, cost, remedy = (problem[part].replace("`", "") for part in ["what", "cost", "next"])
        names = [it.replace("_", " ") for it in [problem["name"], *problem.get("includes", [])]]
        is_whole = all(part in shown for part in [what, cost, f"What to do: {remedy}", *names])
        return is_whole and problem["level"] in shown.lower() and tab.text().count(what) == 1

    def agrees() -> bool:
        verdict = agent.ask("GET", "/v1/tidings/verdict")["cluster"]
        unfold_problems(tab)
        places = tab.texts("#verdict:has(.explanation), #problems li")
        return (
            tab.text("#verdict .level").lower() == verdict["level"]
            and tab.text("h1") == verdict["summary"].replace("`", "")
            and len(places) == len(verdict["problems"])
            and all(map(is_told, verdict["problems"], places))
        )

    tab.until("the page shows the cluster's verdict", agrees)


def fit(tab: Tab, width: int) -> None:
    tab.resize(width)
    wider = TOO_WIDE.replace("WIDTH", str(width))
    tab.until(lambda: f"these fit into {width} px: {tab.ask(wider)}", lambda: not tab.ask(wider))


def create(tab: Tab, key: str, value: str) -> None:
    """Fills in the form for a new key, which is about to appear."""
    tab.until("the name has the focus", lambda: tab.helper("isFocused", "#name", None))
    tab.type(key)
    tab.fill("#value", value)
    tab.click("button", "Create")


class User:
    """Has a browser, a shell, and agents on loopback that end with the test."""

    def __init__(self, browser: Browser, pictures: Path | None) -> None:
        self.browser, self.pictures = browser, pictures
        self.agents: list[Agent] = []
        self.variables: dict[str, str] = {}
        self.header_heights: dict[tuple[int, int], int] = {}  # by width and rows of tabs
        self.temporary = tempfile.TemporaryDirectory()
        self.directory = Path(self.temporary.name)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for agent in self.agents:
            agent.kill()
        self.temporary.cleanup()

    def agent(self, name: str, *flags: str, join: Agent | None = None) -> Agent:
        self.agents.append(Agent(name, join, flags))
        return self.agents[-1].start()

    def visit(self, address: str, path: str = "/", token: str = "") -> Tab:
        tab = Tab(self.browser, f"http://{address}")
        tab.open(path)
        if token:
            sign_in(tab, token)
        return tab

    def shell(self, command: str) -> tuple[bool, str]:
        """Whether a pasted command has succeeded, and what it has printed."""
        env = {"PATH": os.defpath, "TIDINGS_TOKEN": WRITE_TOKEN, "LANG": "C.UTF-8"}
        script = f'tidings() {{ "$0" "$@"; }}\n{command}'
        done = subprocess.run(
            ["bash", "-c", script, TIDINGS],
            check=False,
            cwd=self.directory,
            env=env | self.variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=60,
        )
        return done.returncode == 0, done.stdout.decode(errors="replace")

    def run_commands(self, tab: Tab, prints: Sequence[str] = (), omits: str = "") -> None:
        """Each command prints the rows of its card, and together they print `prints`."""
        faults: list[str] = []

        def agree() -> bool:
            cards = tab.ask(COMMANDS)
            results = {line: self.shell(line) for line in {line for line, _ in cards}}
            faults[:] = [] if cards else ["there is no command"]
            for line, names in cards:
                succeeded, printed = results[line]
                # A terminal and the page write control characters differently.
                lacking = [name for name in names if "\\u{" not in name and name not in printed]
                # The page writes the name of an alarm with spaces.
                lacking = [name for name in lacking if name.replace(" ", "_") not in printed]
                if lacking or not succeeded or omits and omits in printed:
                    faults.append(f"`{line}` lacks {lacking}, fails or is not filtered:\n{printed}")
            whole = "".join(printed for _, printed in results.values())
            if lacking := [text for text in prints if text not in whole]:
                faults.append(f"{list(results)} lack {lacking}:\n{whole}")
            return not faults

        tab.until(lambda: f"the commands print the same: {' '.join(faults)}", agree, pause=0.5)

    def look(self, tab: Tab, name: str) -> None:
        """The view fits into each width, and has made no markup of any text."""
        tab.sees(without="Loading…")
        tab.require(
            tab.ask("!document.querySelector('img, b') && !window.broken"), "text is markup"
        )
        tab.require(len(tab.texts("[role=status] h1:not([role])")) == 1, "there is no heading")
        for width in [PHONE, TABLET, DESKTOP]:
            fit(tab, width)
            rows = 2 if width == PHONE and len(tab.texts(".top nav a")) > 6 else 1
            tab.require(tab.ask(ROWS_OF_TABS) == rows, f"the tabs wrap wrongly at {width} px")
            small = width == PHONE and tab.ask(SMALL_TABS)
            tab.require(not small, f"the tabs {small} are too small for a phone")
            tab.require(tab.text("#product") == "Tidings", "the product's name is missing")
            height = tab.ask(HEADER_HEIGHT)
            usual = self.header_heights.setdefault((width, rows), height)
            tab.require(height == usual, f"the header has {height} px, and had {usual}")
            if self.pictures and width != TABLET:
                self.pictures.mkdir(parents=True, exist_ok=True)
                for theme in ["dark", "light"]:
                    tab.picture(self.pictures / f"{name}-{width}-{theme}.png", theme)
