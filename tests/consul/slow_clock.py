"""Handlers and watches get the events since their start, whatever the sender's clock says."""

from pathlib import Path

from tests.harness import Agent, require, wait
from tests.store.trials import faketime

HANDLERS = """
[[handlers]]
on = "event"
run = ["sh", "-c", "echo $(cat) >> handled"]

[[handlers]]
watch = { type = "event" }
run = ["sh", "-c", "cat >> watched"]
"""


def expect_only_later(file: Path) -> None:
    wait(f"{file} has the new event", lambda: file.exists() and "later" in file.read_text())
    require("earlier" not in file.read_text(), f"{file} has the old event")


def check(offset: str) -> None:
    folder = Path(f"clock{offset}").resolve()
    folder.mkdir()
    (folder / "agent.toml").write_text(HANDLERS)
    faked = ["env", f"LD_PRELOAD={faketime()}", f"FAKETIME={offset}", "DONT_FAKE_MONOTONIC=1"]

    sender = Agent("sender", wrapper=faked).start()
    sender.put("/v1/event/fire/earlier", "earlier")
    receiver = Agent("receiver", sender, config="agent.toml", options={"cwd": folder}).start()
    receiver.run("status --wait")
    sender.put("/v1/event/fire/later", "later")

    for name in ["handled", "watched"]:
        expect_only_later(folder / name)

    receiver.kill()
    sender.kill()


def main() -> None:
    for offset in ["-8", "+8"]:
        check(offset)
    print("ok with a sender that is 8 s behind or ahead, only new events run")


main()
