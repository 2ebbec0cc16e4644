"""The backups of the CronJob, and restores by the guide."""

import json
from pathlib import Path

from tests.harness import call, require

from .guide import Guide

VOLUME = Path("claims/tidings-backups")
KEPT = 7


def names() -> list[str]:
    """Unfinished backups are among them."""
    return sorted(folder.name for folder in VOLUME.glob("2*"))


def save(guide: Guide) -> str:
    """Returns the name of the new backup."""
    before = set(names())
    guide.follow("Back up")
    (name,) = set(names()) - before
    return name


def restore(guide: Guide, name: str) -> None:
    listed = guide.follow("Restore", 0)
    require(name in listed, f"the list lacks {name}: {listed}")
    guide.follow("Restore", 1, BACKUP=name)


def check_retention(guide: Guide) -> None:
    """Adds a week of older backups and a killed one. Then one Job fails, and the next succeeds."""
    (first,) = names()
    older = [f"{2001 + at}{first[4:]}" for at in range(KEPT)]
    for name in older:
        call(["cp", "--archive", VOLUME / first, VOLUME / name])
    (VOLUME / older.pop() / "manifest").unlink()

    secret = guide.cluster.objects["Secret", "tidings"]["data"]
    token = secret["write-token"]
    secret["write-token"] = secret["metrics-token"]
    printed = guide.run("! kubernetes/backup/run", {})
    secret["write-token"] = token
    require("has failed" in printed and "token" in printed, f"no reason is given: {printed}")
    require({*older, first} <= set(names()), f"a failed backup has left only {names()}")

    second = save(guide)
    require(names() == [*older[1:], first, second], f"the volume has {names()}")


def check_audit_log(guide: Guide) -> None:
    lines = guide.follow("Read the audit log").splitlines()
    kinds = {json.loads(line[line.index("{") :])["kind"] for line in lines}
    require({"backup", "write"} <= kinds, f"the audit log has only {kinds}")
