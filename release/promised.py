#!/usr/bin/env python3
"""Fails if the Rust API lacks anything that the previous release has offered, unless the changelog
lists it under "Removed".

release/promised.txt states that API as one fact per line: a path, a signature, a field, a trait.
`--record` replaces it by the facts of today's documented API.

cargo-semver-checks is not enough here. It neither compares types nor follows re-exports into
another crate, and many types of `tidings` are those of `tidings-proto`.
"""

import argparse
import json
import os
import re
import subprocess
import tomllib
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = Any  # the output of rustdoc
CHECKOUT = Path(__file__).resolve().parent.parent
PROMISED = CHECKOUT / "release" / "promised.txt"
TARGET = CHECKOUT / "target"
CRATES = {"tidings": "tidings", "tidings_proto": "proto"}  # and their folders
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


def tagged(value: Json) -> tuple[str, Json]:
    """The variant of an enum and its content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def listed(parts: Iterable[str], before: str = "", after: str = "") -> str:
    text = ", ".join(part for part in parts if part)
    return before + text + after if text else ""


class Crate:
    """The description of one crate."""

    def __init__(self, described: Json) -> None:
        self.index, self.paths = described["index"], described["paths"]
        self.root = self.index[str(described["root"])]

    def items(self, numbers: list[int]) -> list[Json]:
        return [self.index[str(n)] for n in numbers if str(n) in self.index]

    def path(self, number: int) -> tuple[str, ...]:
        return tuple(self.paths[str(number)]["path"])

    def name(self, number: int) -> str:
        """Leaves out the modules, so that a type may move between them."""
        path = self.path(number)
        return f"{CRATES[path[0]]}.{path[-1]}" if path[0] in CRATES else path[-1]

    def text(self, value: Json) -> str:
        """A type or a bound, roughly as in Rust. Names of parameters and lifetimes are left out."""
        match value:
            case None:
                return ""
            case list():
                return listed(map(self.text, value))
            case {"id": number, "args": args}:
                return self.name(number) + listed([self.text(args)], "<", ">")
            case {"borrowed_ref": {"is_mutable": bool(mut), "lifetime": lifetime, "type": inner}}:
                static = "'static " if lifetime == "'static" else ""
                return "&" + static + "mut " * mut + self.text(inner)
            case {"lifetime": str(lifetime)} if len(value) == 1:
                return lifetime if lifetime == "'static" else "'_"
            case {"tuple": inner} | {"parenthesized": inner}:
                return f"({self.text(inner)})"
            case {"slice": inner} | {"array": inner}:
                return f"[{self.text(inner)}]"
            case {"impl_trait": inner}:
                return f"impl({self.text(inner)})"
            case {"dyn_trait": inner}:
                return f"dyn({self.text(inner)})"
            case {"trait": trait, "modifier": str(modifier)}:
                return "?" * (modifier == "maybe") + self.text(trait)
            case {"kind": {"lifetime": _} | {"type": {"is_synthetic": True}}} | False:
                return ""
            case dict():
                return " ".join(filter(None, map(self.text, value.values())))
        return str(value)

    def facts(self, item: Json, name: str) -> Iterator[str]:
        """What a program can rely on about an item and its parts."""
        kind, inner = tagged(item["inner"])
        match kind:
            case "function":
                generics = listed([self.text(inner["generics"])], "<", ">")
                inputs = self.text([of for _, of in inner["sig"]["inputs"]])
                output = listed([self.text(inner["sig"]["output"])], " -> ")
                header = inner["header"]
                words = "async " * header["is_async"] + "unsafe " * header["is_unsafe"]
                yield f"{name}: {words}fn{generics}({inputs}){output}"
                if header["is_const"]:
                    yield f"{name} is const"
            case "constant" | "assoc_const" | "static" | "type_alias" | "assoc_type":
                yield f"{name}: {kind} {self.text(inner['type'])}"
            case "struct_field":
                yield f"{name}: field {self.text(inner)}"
            case "struct" | "enum" | "variant":
                yield from self.shape(item, name)
                for block in self.items(inner.get("impls", [])):
                    yield from self.implemented(block["inner"]["impl"], name)
            case "trait":
                yield from self.contract(inner, name)
            case _:
                raise SystemExit(f"{name}: this check cannot describe a {kind} yet")

    def contract(self, trait: Json, name: str) -> Iterator[str]:
        """Programs implement a trait, so a further bound or required method would break them."""
        parts = self.items(trait["items"])
        required = [
            part["name"] for part in parts if not part["inner"].get("function", {}).get("has_body")
        ]

        yield f"{name}: trait({self.text([trait['generics'], *trait['bounds']])})"
        yield f"{name} requires exactly ({listed(sorted(required))})"
        if trait["is_dyn_compatible"]:
            yield f"{name} can be a trait object"

        for part in parts:
            yield from self.facts(part, f"{name}::{part['name']}")

    def shape(self, item: Json, name: str) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        if kind == "enum":
            form, numbers, private = "", inner["variants"], inner["has_stripped_variants"]
        else:
            form, fields = tagged(inner["kind"])
            if isinstance(fields, dict):
                numbers, private = fields["fields"], fields["has_stripped_fields"]
            else:
                numbers, private = fields or [], None in (fields or [])
        parts = self.items(numbers)
        yield f"{name}: {kind}" + listed([self.text(inner.get("generics"))], "<", ">")
        if not private and "non_exhaustive" not in item["attrs"]:
            names = listed(sorted(part["name"] for part in parts))
            yield f"{name} is exactly {form or kind}({names})"
        # A program can cast an enum without fields to a number.
        casts = kind == "enum" and all(it["inner"]["variant"]["kind"] == "plain" for it in parts)
        number = -1
        for part in parts:
            yield from self.facts(part, f"{name}::{part['name']}")
            if casts:
                given = part["inner"]["variant"]["discriminant"]
                number = int(given["value"]) if given else number + 1
                yield f"{name}::{part['name']} is number {number}"

    def implemented(self, block: Json, name: str) -> Iterator[str]:
        trait, parts = self.text(block["trait"]), self.items(block["items"])
        if block["blanket_impl"] or block["is_negative"] or trait in UNSTABLE_TRAITS:
            return
        if trait:
            name = f"{self.text(block['for'])} as {trait}"
            parts = [part for part in parts if "assoc_type" in part["inner"]]
            yield name
        for part in parts:
            yield from self.facts(part, f"{name}::{part['name']}")


class Api:
    """All of `tidings`, and the root and the module `io` of `tidings-proto`."""

    def __init__(self, folder: Path) -> None:
        self.crates = [Crate(json.loads((folder / f"{it}.json").read_text())) for it in CRATES]
        self.defined = {
            crate.path(item["id"]): (crate, item)
            for crate in self.crates
            for number, item in crate.index.items()
            if number in crate.paths and item["crate_id"] == 0
        }

    def facts(self) -> set[str]:
        roots = (self.exported(crate, crate.root, crate.root["name"]) for crate in self.crates)
        return {fact for root in roots for fact in root}

    def find(self, crate: Crate, number: int) -> tuple[Crate, Json]:
        own = crate.index.get(str(number))
        return (crate, own) if own else self.defined[crate.path(number)]

    def exported(self, crate: Crate, item: Json, path: str) -> Iterator[str]:
        match tagged(item["inner"]):
            case "use", {"id": number}:
                yield from self.exported(*self.find(crate, number), path)
            case "module", {"items": numbers}:
                if path.startswith("tidings_proto::") and path != "tidings_proto::io":
                    return
                for part in crate.items(numbers):
                    named = part["inner"].get("use", part)
                    inner = path if named.get("is_glob") else f"{path}::{named['name']}"
                    yield from self.exported(crate, part, inner)
            case "macro", _ if path.startswith("tidings_proto::wire_"):
                return  # they belong to `wire::record`, but Rust exports macros at the root
            case "struct" | "enum", _:
                yield f"{path} = {crate.name(item['id'])}"
                yield from crate.facts(item, crate.name(item["id"]))
            case _:
                yield from crate.facts(item, path)


def features(checkout: Path) -> Iterator[str]:
    for name, folder in CRATES.items():
        manifest = tomllib.loads((checkout / "crates" / folder / "Cargo.toml").read_text())
        offered = manifest["features"]
        yield from (f"{name} has feature {it}" for it in offered if not it.startswith("_"))
        yield from (f"{name} has default feature {it}" for it in offered.get("default", []))


def offered(hidden: bool) -> set[str]:
    """The facts of the checkout."""
    flags = "-Z unstable-options --output-format json" + " --document-hidden-items" * hidden
    command = ["cargo", "doc", "--locked", "--no-deps", "-p", "tidings", "-p", "tidings-proto"]
    command += ["-p", "tidings-features"]
    command += ["--no-default-features", "--features", "consensus,serde,sites,store,testing"]
    env = {**os.environ, "RUSTDOC": str(CHECKOUT / "release/rustdoc"), "RUSTDOCFLAGS": flags}
    subprocess.run([*command, "--target-dir", str(TARGET)], cwd=CHECKOUT, env=env, check=True)
    return Api(TARGET / "doc").facts() | set(features(CHECKOUT))


def unlisted(facts: set[str], changelog: str) -> list[str]:
    """The facts that begin with no name from the first column of a table under "Removed"."""
    section = changelog.split("### Removed")[1].split("\n#")[0]
    cells = " ".join(re.findall(r"^\|(.*?)\|", section, re.MULTILINE))
    names = [rf"(\w+\.)?{re.escape(name)}($|[ :])" for name in re.findall("`(.+?)`", cells)]
    return sorted(it for it in facts if not any(re.match(name, it) for name in names))


def check_unlisted() -> None:
    """If the list excused too much, the check of the API would pass whatever is gone."""
    facts = ["proto.Path::Old: variant", "proto.Path::Older: variant", "tidings::new: fn()"]
    table = "| `Path::Old` | `tidings::new` |\n"
    for section, expected in [(table, facts[1:]), ("", facts)]:
        changelog = f"### Removed\n\n{section}\n### Fixed\n\n{table}"
        if (found := unlisted(set(facts), changelog)) != expected:
            raise SystemExit(f"FAILED: {changelog!r} leaves {found}: expected {expected}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", action="store_true", help="promise today's API")
    record = parser.parse_args().record
    promised = set(PROMISED.read_text().splitlines())
    check_unlisted()
    changelog = (CHECKOUT / "CHANGELOG.md").read_text()
    if broken := unlisted(promised - offered(hidden=True), changelog):
        raise SystemExit("\n  ".join(["FAILED: this is gone, but not in the changelog:", *broken]))
    if record:
        PROMISED.write_text("\n".join(sorted(offered(hidden=False))) + "\n")
    print(f"ok: all {len(promised)} promised facts about the API hold, or are listed as removed")


if __name__ == "__main__":
    main()
