"""Builds the previous release from the history, with the dependencies that the tests have built."""

import fcntl
import hashlib
import os
import shutil
import subprocess
import tomllib
from collections import defaultdict
from pathlib import Path

from tests.harness import CHECKOUT
from tests.harness.support import CACHE

UNOPTIMISED = ["tidings-proto", "tidings-store"]
FEATURES = ["consensus", "store", "scripts", "sites", "encryption", "dns", "tls", "hcl"]  # no lab


def previous() -> Path | None:
    """The binary in PREVIOUS_BIN, or a build of release/previous. A shallow clone has none."""
    if named := os.environ.get("PREVIOUS_BIN"):
        return Path(named)
    ask = ["git", "rev-parse", "--is-shallow-repository"]
    if subprocess.run(ask, check=False, cwd=CHECKOUT, capture_output=True).stdout != b"false\n":
        return None

    commit = (CHECKOUT / "release/previous").read_text().strip()
    binary = CACHE / "releases" / f"{commit}-{cache_key()}" / "tidings"
    binary.parent.mkdir(parents=True, exist_ok=True)
    with open(binary.with_name("lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # another run may be building too
        if not binary.exists():
            build(commit, binary)
    return binary


def cache_key() -> str:
    """Another compiler, or another recipe in this file, gives another binary."""
    compiler = subprocess.check_output(["rustc", "--version", "--verbose"], cwd=CHECKOUT)
    return hashlib.sha256(compiler + Path(__file__).read_bytes()).hexdigest()[:12]


def build(commit: str, binary: Path) -> None:
    print(f"building the previous release ({commit[:7]}), which takes some minutes", flush=True)
    source = binary.with_name("source")
    shutil.rmtree(source, ignore_errors=True)
    source.mkdir(parents=True)
    archive = subprocess.check_output(["git", "archive", commit], cwd=CHECKOUT)
    subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
    copy_profiles(source / "Cargo.toml")
    copy_dependencies(commit, source)
    # With these targets and this profile, the dependencies are the same as those of `make test`.
    command = ["cargo", "build", "--target-dir", "target", "--profile", "test"]
    command += ["--workspace", "--bin", "tidings", "--example", "membership"]
    # Only the simulator uses indicatif, but without it other dependencies would lose features.
    features = ["tidings/default", "indicatif/unicode-width"]
    features += [f"tidings-agent/{it}" for it in FEATURES]
    command += ["--no-default-features", "--features", ",".join(features)]
    command += [f"--config=profile.test.package.{it}.opt-level=0" for it in UNOPTIMISED]
    subprocess.run(command, cwd=source, env={**os.environ, "CARGO_INCREMENTAL": "0"}, check=True)
    (source / "target/debug/tidings").rename(binary)
    shutil.rmtree(source)


def copy_profiles(manifest: Path) -> None:
    """With its own profiles, the release could not reuse a dependency whose level has changed."""
    kept, start, _ = manifest.read_text().partition("\n[profile.")
    _, _, profiles = (CHECKOUT / "Cargo.toml").read_text().partition(start)
    manifest.write_text(kept + start + profiles)


def copy_dependencies(commit: str, source: Path) -> None:
    """A shared target folder would not do: the crates of both releases have the same names in it.
    Cargo builds whatever is missing here, or was built in another way."""
    packages = tomllib.loads((source / "Cargo.lock").read_text())["package"]
    reusable = {package["name"] for package in packages if "source" in package}
    for name in [folder.name for folder in source.glob("patches/*")]:
        compare = ["git", "diff", commit, "--", f"patches/{name}"]
        if not subprocess.check_output(compare, cwd=CHECKOUT):
            reusable.add(name)
    ours, theirs = CHECKOUT / "target/debug", source / "target/debug"
    outputs = defaultdict(list)
    for file in ours.glob("deps/*"):
        outputs[file.stem.rpartition("-")[2]].append(file)
    (theirs / "deps").mkdir(parents=True)
    for fingerprint in ours.glob(".fingerprint/*"):
        name, _, unit = fingerprint.name.rpartition("-")
        script = ours / "build" / fingerprint.name
        is_library = any(file.suffix in (".rlib", ".so") for file in outputs[unit])
        if name in reusable and (is_library or script.exists()):
            try:
                for folder in filter(Path.exists, [fingerprint, script]):
                    shutil.copytree(folder, theirs / folder.relative_to(ours), symlinks=True)
                for file in outputs[unit]:
                    shutil.copy2(file, theirs / "deps")
            except OSError:  # another cargo is still building it
                shutil.rmtree(theirs / fingerprint.relative_to(ours), ignore_errors=True)
