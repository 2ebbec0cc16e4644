"""Hosts that start from the image of the group `app`, and to which nobody logs in."""

import base64
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from tests.harness import Host, require

from .production import Operator


def boot(me: Operator, host: Host) -> None:
    host.run("dpkg --force-confold --install ../tidings.deb")
    me.run(f"scp -pr cluster/groups/app/* root@{host}:/etc/tidings/")
    me.run(f"ssh root@{host} 'chgrp -R tidings /etc/tidings && systemctl start tidings'")


@contextmanager
def answering_dns(host: Host, name: str, address: str) -> Iterator[None]:
    """Each question must get the right answer at its first try."""
    answers: list[str] = []
    stop = threading.Event()

    def keep_asking() -> None:
        question = f"dig +short +tries=1 +time=30 @127.0.0.1 -p 8600 {name}"
        while not stop.wait(0.5):
            answers.append(host.attempt(question)[1])

    asker = threading.Thread(target=keep_asking)
    asker.start()
    try:
        yield
    finally:
        stop.set()
        asker.join()

    wrong = [answer for answer in answers if answer != address]
    require(answers and not wrong, f"of {len(answers)} answers of DNS, these are wrong: {wrong}")
    print(f"{host} has answered all {len(answers)} questions of DNS")


def held(host: Host, secrets: set[str]) -> set[str]:
    """Those that are in a file of the agent: as text, in Base64, or as the bytes of a key."""
    paths = [*host.directory.glob("etc/tidings/**/*"), *host.directory.glob("var/*/tidings/**/*")]
    content = b"".join(path.read_bytes() for path in paths if path.is_file())

    def forms(secret: str) -> list[bytes]:
        key = [bytes.fromhex(secret)] if re.fullmatch("[0-9a-f]{64}", secret) else []
        return [secret.encode(), base64.b64encode(secret.encode()), *key]

    return {secret for secret in secrets if any(form in content for form in forms(secret))}
