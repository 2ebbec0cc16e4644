"""Runs the searches of searches.txt with Spin, and fails if one has an unexpected result."""

import argparse
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from functools import cache
from pathlib import Path

MODELS = Path(__file__).resolve().parent
BUILD = MODELS.parent / "target" / "models"
MEMORY_MB = 2500
DEPTH = 500_000
TIMEOUT_SECONDS = 900


@dataclass
class Search:
    model: str
    name: str
    settings: dict[str, str]
    is_safe: bool
    # The goals that a safe search reaches, or the properties of which another violates one.
    expected: set[str]


def main() -> int:
    parser = argparse.ArgumentParser(prog="models/run", description=__doc__)
    parser.add_argument("names", nargs="*", help="a model or MODEL/SEARCH; the default is all")
    parser.add_argument("--trail", action="store_true", help="print the steps to each violation")
    args = parser.parse_args()
    searches = read_searches()
    names = set(args.names) or {it.model for it in searches}
    if unknown := names - {name for it in searches for name in (it.model, it.name)}:
        parser.error(f"searches.txt has no {', '.join(sorted(unknown))}")
    results = [run(it, args.trail) for it in searches if names & {it.model, it.name}]
    print(f"{sum(results)} of {len(results)} searches had the expected result.")
    return 0 if all(results) else 1


def read_searches() -> list[Search]:
    searches = []
    for line in (MODELS / "searches.txt").read_text().splitlines():
        if not line or line.startswith("#"):
            continue
        parts = re.fullmatch(r"((\w+)/\S+)((?: +[A-Z_]+(?:=\d)?)*) +(reaches|violates) (.+)", line)
        if not parts:
            sys.exit(f"searches.txt: expected MODEL/SEARCH SETTINGS reaches|violates NAMES: {line}")
        name, model, words, verb, expected = parts.groups()
        settings = {key: value or "1" for key, value in re.findall(r"(\w+)=?(\d?)", words)}
        if unknown := settings.keys() - settings_of(model):
            sys.exit(f"{name}: {model}.pml has no setting {', '.join(sorted(unknown))}")
        searches.append(Search(model, name, settings, verb == "reaches", set(expected.split())))
    for model in {it.model for it in searches}:
        tried = {key for it in searches if it.model == model for key in it.settings}
        if untried := settings_of(model) - tried:
            sys.exit(f"No search of {model}.pml sets {', '.join(sorted(untried))}.")
    return searches


def settings_of(model: str) -> set[str]:
    lists = re.findall(r"hidden byte ([A-Z_, ]+);", (MODELS / f"{model}.pml").read_text())
    return {name for names in lists for name in names.split(", ")}


@cache
def build(model: str) -> Path:
    folder = BUILD / model
    folder.mkdir(parents=True, exist_ok=True)
    for source in MODELS.glob("*.pml"):
        shutil.copy(source, folder)
    loads = "".join(f'{name} = atoi(getenv("{name}"));\n' for name in sorted(settings_of(model)))
    (folder / "settings.pml").write_text(f"c_code {{\n{loads}}};\n")
    call(["spin", "-a", f"{model}.pml"], folder)
    # Every step uses shared state, so partial order reduction would save nothing.
    flags = ["-DSAFETY", "-DNOREDUCE", "-DNOFAIR", f"-DMEMLIM={MEMORY_MB}"]
    call(["gcc", "-O2", "-w", *flags, "-o", "pan", "pan.c"], folder)
    return folder


def run(search: Search, shows_trail: bool) -> bool:
    folder = build(search.model)
    settings = dict.fromkeys(settings_of(search.model), "0") | search.settings
    # -E lets a history end anywhere, because any node may fall silent.
    output = call(["./pan", "-E", "-n", "-w22", f"-m{DEPTH}"], folder, settings)
    is_expected, result = judge(search, output)
    stored = re.search(r"(\S+) states, stored", output)
    states = f"{float(stored[1]):,.0f}" if stored else "?"
    mark = "ok" if is_expected else "FAILED"
    print(f"{mark:6} {search.name:32} {states:>10} states  {result}", flush=True)
    if shows_trail and "assertion violated" in output:
        print(call(["./pan", "-S"], folder, settings).partition("pan:1:")[0])
    return is_expected


def judge(search: Search, output: str) -> tuple[bool, str]:
    if violated := re.search(r"assertion violated (.+) \(at depth", output):
        return not search.is_safe and violated[1] in search.expected, f"violates {violated[1]}"
    if "errors: 0" not in output or re.search("not completed|too small|MEMLIM|of memory", output):
        return False, f"the search is incomplete:\n{output}"
    if not search.is_safe:
        return False, "finds no violation"
    if missed := search.expected - set(re.findall(r"^reached (\w+)", output, re.MULTILINE)):
        return False, f"never reaches {', '.join(sorted(missed))}"
    return True, f"safe, complete, reaches {', '.join(sorted(search.expected))}"


def call(command: list[str], folder: Path, env: dict[str, str] | None = None) -> str:
    try:
        return subprocess.check_output(
            command, cwd=folder, env=env, text=True, timeout=TIMEOUT_SECONDS
        )
    except subprocess.CalledProcessError as error:
        sys.exit(f"{error.output}{error}")
    except (OSError, subprocess.TimeoutExpired) as error:
        sys.exit(f"{command[0]} failed: {error}")


if __name__ == "__main__":
    sys.exit(main())
