"""Decides which tests a changed file can affect. Where that is unclear, it selects more.

| a changed file | selects |
|---|---|
| from which a test program is compiled | that program |
| from which a crate is compiled | the tests of that crate and of all above it |
| with data for the tests of a crate | the tests of that crate |
| that no compiler reads, such as a page of the manual | the modules of tests that name it |
| of any other kind, such as a manifest | everything |
"""

from functools import cache
from pathlib import PurePosixPath

from .building import CHECKOUT, Program, Workspace

# Files here affect a test only if it is compiled from them, or names them.
NOT_COMPILED = [
    ".github",
    "bench",
    "design",
    "docs",
    "fuzz",
    "models",
    "monitoring",
    "packaging",
    "release",
    "scenarios",
    "tests",
]
WHOLE_PROGRAM: tuple[str, ...] = ()


class Selection:
    def __init__(self, workspace: Workspace, changed: list[str] | None) -> None:
        """Without a list of changed files, it selects everything."""
        self.workspace = workspace
        self.changed = [PurePosixPath(file) for file in changed or []]
        self.is_everything = changed is None or not all(map(self.is_known, self.changed))

    def filters_for(self, program: Program) -> tuple[str, ...] | None:
        """The filters with which the program has to run, or None if it need not run.

        The crates that the program uses must have been built.
        """
        if self.is_everything or self.changes_product(program.crate):
            return WHOLE_PROGRAM
        for file in self.changed:
            if str(file) in program.sources or self.is_test_data(file, program.crate):
                return WHOLE_PROGRAM

        names = {name for file in self.changed if is_text(file) for name in names_of(file)}
        readers = [source for source in program.sources if is_named_in(source, names)]
        modules = {module_of(program, source) for source in readers}
        if None in modules:
            return WHOLE_PROGRAM
        return tuple(sorted(f"{module}::" for module in modules)) or None

    def has_doctests(self) -> bool:
        """Only doctests include the README of a crate."""
        for crate in self.workspace.with_doctests:
            readme = PurePosixPath("crates", crate, "README.md")
            if self.is_everything or readme in self.changed or self.changes_product(crate):
                return True
        return False

    def is_known(self, file: PurePosixPath) -> bool:
        # The features in one manifest also change how the crates below it are built.
        return is_text(file) or self.crate_of(file) is not None and file.name != "Cargo.toml"

    def crate_of(self, file: PurePosixPath) -> str | None:
        is_in_crate = file.parts[0] == "crates" and file.parts[1] in self.workspace.uses
        return file.parts[1] if is_in_crate else None

    def changes_product(self, crate: str) -> bool:
        below = self.workspace.below(crate)
        return any(self.is_product(file, used) for file in self.changed for used in below)

    def is_product(self, file: PurePosixPath, crate: str) -> bool:
        compiled = self.workspace.product_sources.get(crate)
        if compiled is not None and str(file) in compiled:
            return True
        if self.crate_of(file) != crate or is_text(file) or file.parts[2] in ["tests", "examples"]:
            return False

        # A Rust file that the library leaves out has only unit tests.
        has_only_tests = compiled is not None and file.suffix == ".rs"
        return not has_only_tests

    def is_test_data(self, file: PurePosixPath, crate: str) -> bool:
        return self.crate_of(file) == crate and file.parts[2] == "tests" and file.suffix != ".rs"


def is_text(file: PurePosixPath) -> bool:
    return file.parts[0] in NOT_COMPILED or file.suffix == ".md"


def names_of(file: PurePosixPath) -> list[str]:
    """How a test names what it reads: a page by its folder and its name, and data by its folder."""
    if file.suffix == ".md":
        return ["/".join(file.parts[-2:])]
    return ["/".join(file.parts[:2]), f'../{file.parts[0]}"']


def is_named_in(source: str, names: set[str]) -> bool:
    return source.endswith(".rs") and any(name in code_of(source) for name in names)


@cache
def code_of(source: str) -> str:
    lines = (CHECKOUT / source).read_text().splitlines()
    return "\n".join(line for line in lines if not line.lstrip().startswith("//"))


def module_of(program: Program, source: str) -> str | None:
    """The top module with this source, or None if the source may serve other modules too."""
    folder = PurePosixPath(program.root).parent
    is_own = source != program.root and PurePosixPath(source).is_relative_to(folder)
    if program.target == "unit" or not is_own:
        return None

    module = PurePosixPath(source).relative_to(folder).parts[0].removesuffix(".rs")
    return None if module == "support" else module
