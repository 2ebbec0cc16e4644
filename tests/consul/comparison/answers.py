"""Removes from answers what must differ, and describes what still does."""

import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

Answer = dict[str, Any]
ABSENT: Any = object()
INDEXES = {"CreateIndex", "ModifyIndex", "LTime"}
# Only the type of these fields is compared.
ARBITRARY = {"ContentHash", "Vec", "Error", "Adjustment", "Height", "What"}
ARBITRARY |= {"Hash", "CreateTime", "ExpirationTime"}
# The fields that tell the elements of a list apart.
NAMES = ["Node", "Service", "ServiceID", "CheckID", "Key", "Name", "Datacenter"]
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def normalise(value: Any, known: Mapping[str, str], field: str = "") -> Any:
    """Replaces the IDs and ports in `known` by their names, and hides indexes and random values."""
    if isinstance(value, dict):
        return {name: normalise(inner, known, name) for name, inner in value.items()}
    if isinstance(value, list):
        return [normalise(inner, known, field) for inner in value]
    if field in INDEXES and isinstance(value, int) and value > 0:
        return "<index>"
    if field in ARBITRARY and value is not None:
        return "<text>" if isinstance(value, str) else "<number>"
    if isinstance(value, str):
        named = re.sub(r"[0-9a-f-]{36}|\b\w{5,8}\b", lambda m: known.get(m[0], m[0]), value)
        return UUID.sub("<id>", named)
    return known.get(str(value), value) if field == "Port" else value


def differences(consul: Any, tidings: Any, path: str = "") -> Iterator[str]:
    """Yields lines of the form `PLACE: CONSUL'S VALUE -> OURS`."""
    if isinstance(consul, dict) and isinstance(tidings, dict):
        # Other differences only follow from that of the status.
        fields = ["status"] if consul.get("status") != tidings.get("status") else consul | tidings
        for name in fields:
            pair = consul.get(name, ABSENT), tidings.get(name, ABSENT)
            yield from differences(*pair, f"{path}.{name}" if path else name)
    elif isinstance(consul, list) and isinstance(tidings, list):
        theirs, ours = by_name(consul), by_name(tidings)
        for name in theirs | ours:
            pair = theirs.get(name, ABSENT), ours.get(name, ABSENT)
            named = any(isinstance(element, dict) for element in pair)
            yield from differences(*pair, f"{path}[{name}]" if named else path)
        orders = [n for n in theirs if n in ours], [n for n in ours if n in theirs]
        if orders[0] != orders[1]:
            yield f"order of {path}: {show(orders[0])} -> {show(orders[1])}"
    elif consul != tidings or isinstance(consul, bool) != isinstance(tidings, bool):
        yield f"{path}: {show(consul)} -> {show(tidings)}"


def indexes(value: Any, path: str = "") -> dict[str, int]:
    """All indexes in a body, by their place."""
    if isinstance(value, list):
        value = by_name(value)
    found: dict[str, int] = {}
    for name, inner in value.items() if isinstance(value, dict) else []:
        found |= {f"{path}{name}": inner} if name in INDEXES else indexes(inner, f"{path}{name}.")
    return found


def by_name(elements: list[Any]) -> dict[str, Any]:
    """Names the elements of a list, so that a missing one does not shift all that follow."""
    seen: Counter[str] = Counter()
    named = {}
    for element in elements:
        name = name_of(element)
        seen[name] += 1
        named[name if seen[name] == 1 else f"{name}#{seen[name]}"] = element
    return named


def name_of(element: Any) -> str:
    if not isinstance(element, dict):
        return str(element)
    if "AccessorID" in element:
        return str(element["Description"])
    if "CheckID" in element:
        return f"{element.get('Node')}/{element['CheckID']}"
    if isinstance(element.get("Service"), str):
        return str(element.get("ID"))
    return "/".join(name_of(element[field]) for field in NAMES if element.get(field))


def show(value: Any) -> str:
    return "absent" if value is ABSENT else json.dumps(value, ensure_ascii=False)
