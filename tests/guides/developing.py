"""Follows the first section of docs/start/installing.md. tests/machine runs the containers."""

from tests.harness import Host, add_switches, peers, require, steps, wait


def main() -> None:
    add_switches()
    peers.offer("dig", "valkey-cli")
    laptop = Host("laptop", "10.0.0.1")

    for label, command, expected in steps("start/installing#an-agent-for-development"):
        if label == "agent":
            log = laptop.start("agent", command.split()).log
            wait("the agent has started", lambda log=log: "started" in log.read_text())
        elif label == "client":
            printed = laptop.run(command)
            require(printed == expected, f"`{command}` printed {printed}")
    print("`tidings agent --dev` works as written")


main()
