"""Compares the output on a page with that of a run, apart from what differs between runs."""

import re

VARYING = {
    "uuid": r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b",
    "id of a write": r"\b[0-9a-f]{32}:\d+",
    "id of a member": r"(?<= )[0-9a-f]{8}(?= \d+\.\d+\.\d+$|$)",
    "release of a member": r"(?<=<id of a member> )\d+\.\d+\.\d+$",
    "fencing token": r"\b\d{16}$",
    "process id": r"(?<=pid )\d+",
    "port of a client": r'(?<="from":"127\.0\.0\.1:)\d+',
    "time of day": r"\d{4}-\d\d-\d\dT[\d:.]+Z",
    "duration": r"[\d.]+ ms\b",
    "size of the Raft log": r"(?<=Raft log \()\d+",
    "elected voter": r"(?<=leader )n\d",
    "majority of the owners": r"(?<= at )[23](?= replicas$)",
    # The order of a key's owners depends on their random ids.
    "silent owners": r"n1 does not answer; n3|n3 does not answer; n1",
}


def matches(shown: str, printed: str) -> bool:
    """On the page, a line with only an ellipsis stands for any number of lines."""
    pattern = "".join(r"(.*\n)*" if line == "…\n" else re.escape(line) for line in masked(shown))

    return re.fullmatch(pattern, "".join(masked(printed))) is not None


def masked(output: str) -> list[str]:
    lines = []
    for original in output.strip().splitlines():
        # A column is as wide as its values, which may vary.
        line = " ".join(original.split())
        for name, pattern in VARYING.items():
            line = re.sub(pattern, f"<{name}>", line)
        lines.append(f"{line}\n")

    return lines
