"""Benchmarks whose parts each print a section, and may replace it on a page of results."""

import argparse
import os
import resource
import sys
import textwrap
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from pathlib import Path

import predict
from provenance import conditions

from tests.harness import CHECKOUT

# A title, and the work, which is told whether to be quick.
Part = tuple[str, Callable[[bool], str]]


def parse(
    description: str,
    parts: Collection[str],
    *further: argparse.ArgumentParser,
    has_page: bool = False,
) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description, parents=further)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"some of {', '.join(parts)}")
    output = parser.add_mutually_exclusive_group()
    if has_page:
        output.add_argument("--page", type=Path, help="replaces the sections of these parts there")
    output.add_argument("--quick", action="store_true", help="only tries it, with few samples")
    options = parser.parse_args()
    if unknown := [part for part in options.parts if part not in parts]:
        parser.error(f"PART {unknown[0]!r}: expected one of {', '.join(parts)}")
    return options


def run(
    options: argparse.Namespace,
    head: str,
    parts: Mapping[str, Part],
    recorded: Collection[str] = (),
) -> None:
    """Measures the chosen parts at a high priority. Only the `recorded` ones go to the page."""
    os.nice(-10)
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]  # requests pile up in an outage
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))

    print(head)
    began = time.monotonic()
    for part in options.parts or parts:
        print(f"{time.monotonic() - began:3.0f} s  {part}", file=sys.stderr)
        title, work = parts[part]
        section = measure(title, partial(work, options.quick))
        print(f"## {section}")
        if part in recorded and options.page:
            titles = [title for title, _ in parts.values()]
            replace(CHECKOUT / options.page, head, titles, section)


def measure(title: str, work: Callable[[], str]) -> str:
    """The work returns a table and its method, and waits for the programs that it has started."""
    before = jiffies()
    table, *method = work().split("\n\n")
    total, others = (now - then for now, then in zip(jiffies(), before, strict=True))
    method.append(conditions(others / total))
    paragraphs = [textwrap.fill(it.strip(), 120, break_on_hyphens=False) for it in method]
    return "\n\n".join([title, table, *paragraphs]) + "\n"


def replace(page: Path, head: str, titles: Iterable[str], section: str) -> None:
    earlier = page.read_text().split("\n## ")[1:] if page.exists() else []
    sections = {text.partition("\n")[0]: text for text in [*earlier, section]}
    ordered = [sections[title] for title in titles if title in sections]
    page.write_text("\n## ".join([head, *ordered]))


def jiffies() -> tuple[float, float]:
    """Those of the machine, and those that other programs have used."""
    total, idle = predict.cpu()
    own = sum(os.times()[:4]) * os.sysconf("SC_CLK_TCK")  # with the children that have ended
    return total, total - idle - own
