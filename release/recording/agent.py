"""An agent of the release that is being recorded."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.harness import LONG_PATIENCE, Agent, free_port

# The agent that opens the directory looks for its old peer. No test listens on this address.
HOST = "127.77.0.1"


def launch(binary: str, data: Path, *flags: str) -> Agent:
    """The oldest releases lack the flag --dns."""
    return Agent(
        data.name,
        flags=flags,
        binary=binary,
        wrapper=["env", "--ignore-environment", "TIDINGS_DNS=off"],
        options={"cwd": data.parent},
        cluster="fixture",
        bind=f"{HOST}:{free_port()}",
        data_dir=data,
        dns=None,
        profile=None,
    ).launch()


@contextmanager
def running(binary: str, data: Path, *flags: str) -> Iterator[Agent]:
    """An agent that is ready, and crashes at the end."""
    agent = launch(binary, data, *flags)
    try:
        yield agent.wait_until_ready(LONG_PATIENCE)
    finally:
        agent.kill()
