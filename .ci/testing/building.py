"""Has cargo build the test programs, and says what each was compiled from."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

CHECKOUT = Path(__file__).resolve().parent.parent.parent
CARGO = os.environ.get("CARGO", "cargo")
CARGO_TEST = [CARGO, "test", "--locked"]
# The crates of `make test-core`.
CORE = ["proto", "sim"]
# Tests in real time must not wait for the compiler, and the compiler not for simulations.
BUILD_PRIORITY = ["nice", "-n", "12"]


@dataclass(frozen=True)
class Program:
    """A program with tests. All paths of sources start at the checkout."""

    crate: str  # its folder in crates/
    target: str  # the name that `cargo test --test` takes, or "unit" for the tests in src/
    executable: Path
    root: str  # the source that names its modules
    sources: frozenset[str]  # also files that it includes as text

    @property
    def name(self) -> str:
        return f"{self.crate}/{self.target}"


class Workspace:
    def __init__(self) -> None:
        describe = [CARGO, "metadata", "--no-deps", "--format-version", "1"]
        metadata = json.loads(subprocess.check_output(describe, cwd=CHECKOUT))
        packages = {Path(it["manifest_path"]).parent.name: it for it in metadata["packages"]}

        self.crates = {package["id"]: crate for crate, package in packages.items()}
        self.uses = {
            crate: {Path(used["path"]).name for used in package["dependencies"] if "path" in used}
            for crate, package in packages.items()
        }
        self.with_doctests = {
            crate
            for crate, package in packages.items()
            if any(target["doctest"] for target in package["targets"])
        }
        self.roots = {
            os.path.relpath(target["src_path"], CHECKOUT)
            for package in packages.values()
            for target in package["targets"]
            if target["test"]
        }
        # The crates whose binary `build` has not seen yet.
        self.without_binary = {
            crate
            for crate, package in packages.items()
            if any(target["kind"] == ["bin"] for target in package["targets"])
        }
        # What each crate is compiled from without its tests. `build` fills this in.
        self.product_sources: dict[str, frozenset[str]] = {}

    def below(self, crate: str) -> set[str]:
        """The crate and all that it or its tests use, also indirectly."""
        found = {crate}
        while further := {used for known in found for used in self.uses[known]} - found:
            found |= further
        return found

    def build(self, crates: list[str] | None = None) -> Iterator[Program]:
        """Yields each program of these crates, or of all, as soon as it can run.

        Exits if the build fails.
        """
        command = [*BUILD_PRIORITY, *CARGO_TEST, *packages(crates), "--tests", "--no-run"]
        command += ["--message-format", "json-render-diagnostics"]
        cargo = subprocess.Popen(command, cwd=CHECKOUT, env=environment(), stdout=subprocess.PIPE)
        assert cargo.stdout
        missing = {root for root in self.roots if not crates or Path(root).parts[1] in crates}
        built: list[Program] = []
        try:
            for line in cargo.stdout:
                if line.startswith(b"{") and (program := self.note(json.loads(line))):
                    missing.discard(program.root)
                    built.append(program)

                # Cargo may finish a program before the binary that its tests start. They would
                # then test the binary of the previous build.
                yield from [it for it in built if it.crate not in self.without_binary]
                built = [it for it in built if it.crate in self.without_binary]
            if cargo.wait():
                sys.exit("FAILED: the tests do not compile")
        finally:
            cargo.terminate()
            cargo.stdout.close()

        assert not built, f"no binary was built for {[program.name for program in built]}"
        if missing:
            sys.exit(f"FAILED: cargo has left out {sorted(missing)}: check their required-features")

    def note(self, message: dict[str, Any]) -> Program | None:
        crate = self.crates.get(message.get("package_id"))
        if message["reason"] != "compiler-artifact" or crate is None:
            return None

        target = message["target"]
        if not message["profile"]["test"]:
            if target["kind"] == ["bin"]:
                self.without_binary.discard(crate)
            for file in map(Path, message["filenames"]):
                if file.suffix == ".rmeta":
                    listing = file.with_name(f"{file.stem.removeprefix('lib')}.d")
                    self.product_sources[crate] = sources_in(listing)
            return None

        executable = Path(message["executable"])
        name = "unit" if target["kind"] in (["lib"], ["bin"]) else target["name"]
        root = os.path.relpath(target["src_path"], CHECKOUT)
        return Program(crate, name, executable, root, sources_in(executable.with_suffix(".d")))


def packages(crates: list[str] | None) -> list[str]:
    """Cargo's flags for these crates, or for all.

    Without tidings-features, a part would have other features, and compile the dependencies again.
    """
    if crates is None:
        return ["--workspace"]

    return [f"--package=tidings-{crate}" for crate in [*crates, "features"]]


def environment() -> dict[str, str]:
    """Without MAKEFLAGS, cargo does not look for the job server of make."""
    variables = {key: it for key, it in os.environ.items() if key not in ["MAKEFLAGS", "MFLAGS"]}
    variables["OUTER_RUSTC_WRAPPER"] = variables.get("RUSTC_WRAPPER", "")
    variables["RUSTC_WRAPPER"] = str(CHECKOUT / ".ci/rustc")
    return variables


def sources_in(listing: Path) -> frozenset[str]:
    """The compiler lists each file that it has read as a rule for make, without prerequisites."""
    names = re.findall(r"^([^#].*):$", listing.read_text(), re.MULTILINE)
    assert names, f"{listing} names no source"
    paths = (CHECKOUT / name.strip().replace("\\ ", " ") for name in names)
    return frozenset(os.path.relpath(path, CHECKOUT) for path in paths)
