"""Checks what changes of real files select. It needs the build of `make test`."""

import unittest

from .building import Program, Workspace
from .selecting import WHOLE_PROGRAM, Selection


class Selecting(unittest.TestCase):
    workspace: Workspace
    programs: list[Program]

    @classmethod
    def setUpClass(cls) -> None:
        cls.workspace = Workspace()
        cls.programs = list(cls.workspace.build())

    def selected(self, file: str) -> dict[str, tuple[str, ...]]:
        selection = Selection(self.workspace, [file])
        filters = {program.name: selection.filters_for(program) for program in self.programs}
        return {name: chosen for name, chosen in filters.items() if chosen is not None}

    def crates(self, file: str) -> set[str]:
        """Fails unless each crate is selected with all its tests."""
        selected = self.selected(file)
        crates = {name.split("/")[0] for name in selected}
        whole = {it.name: WHOLE_PROGRAM for it in self.programs if it.crate in crates}
        self.assertEqual(selected, whole)
        return crates

    def test_a_source_selects_its_crate_and_those_above(self) -> None:
        ports = {"http", "dns", "redis", "cli", "agent"}
        library = {"tidings", "server", *ports}
        everything = {program.crate for program in self.programs}
        self.assertEqual(self.crates("crates/proto/src/lib.rs"), everything - {"sweep", "tidy"})
        self.assertEqual(self.crates("crates/store/src/lib.rs"), {"store", *library})
        self.assertEqual(self.crates("crates/tidings/src/lib.rs"), library)
        self.assertEqual(self.crates("crates/http/src/ui/site/index.html"), {"http", "agent"})
        self.assertEqual(self.crates("crates/agent/src/main.rs"), {"agent"})

    def test_a_file_of_tests_selects_the_programs_that_share_it(self) -> None:
        for file, programs in [
            ("crates/server/src/verdict/tests.rs", {"server/unit"}),
            ("crates/http/tests/routes/support/world.rs", {"http/routes", "redis/port"}),
            ("crates/tidings/examples/lock.rs", {"tidings/library"}),
            ("crates/sim/tests/golden.txt", {"sim/sim", "sim/unit"}),
        ]:
            self.assertEqual(set(self.selected(file)), programs)

    def test_a_page_or_data_selects_the_tests_that_read_it(self) -> None:
        for file, program, module in [
            ("bench/experiments/plan.md", "agent/agent", "plan::"),
            ("docs/reference/commands.md", "agent/agent", "reference::"),
            ("release/data/5653cff.tar.gz", "agent/agent", "releases::"),
            ("fuzz/corpus/store_packet/new", "store/scenarios", "hostile::"),
        ]:
            self.assertIn(module, self.selected(file)[program])
        self.assertEqual(self.selected("docs/reference/redis.md")["redis/unit"], WHOLE_PROGRAM)
        self.assertEqual(self.selected("fuzz/corpus/acl_bodies/role")["http/unit"], WHOLE_PROGRAM)
        self.assertEqual(self.selected("scenarios/lossy-wifi.toml")["lab/lab"], WHOLE_PROGRAM)
        self.assertEqual(self.selected("RELEASING.md"), {})

    def test_an_unknown_file_selects_everything(self) -> None:
        for file in ["Cargo.lock", "crates/agent/Cargo.toml", "crates/new/src/lib.rs", "new/file"]:
            self.assertEqual(len(self.selected(file)), len(self.programs))
