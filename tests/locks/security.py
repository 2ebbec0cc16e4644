"""Gives the agents HTTPS and ACLs that deny by default, as docs/operating/acl.md describes."""

import os
import uuid
from pathlib import Path
from typing import Any

from tests.harness import Host, require
from tests.harness.access import make_certificates, management_file

from .guide import Guide

MANUAL = Guide("acl", "operating/acl")
# Only the test knows this port, so a program that ignores its settings for HTTPS reaches nothing.
PLAIN = "127.0.0.1:8510"


def prepare(hosts: list[Host]) -> dict[str, Any]:
    """Returns the settings of the agents."""
    files, secret = make_certificates(Path.cwd()), str(uuid.uuid4())
    os.environ.update(TIDINGS_HTTP_ADDR=PLAIN, TIDINGS_TOKEN=secret)
    for host in hosts:
        host.agent_address, host.agent_token = PLAIN, secret
        host.write("/etc/ssl/tidings-ca.pem", Path(files["tls_ca_file"]).read_text())
    tokens = str(management_file(Path("tokens").resolve(), secret))
    (deny,) = MANUAL.settings()
    return {"http": PLAIN, "https": "127.0.0.1:8501", "http_tokens": tokens, **files, **deny}


def follow_manual(host: Host) -> None:
    """This also lets DNS find services. A client with a token gains nothing from it."""
    for path, text in MANUAL.steps:
        if path.endswith(".hcl") and path.startswith("/etc/"):
            host.write(path, text)
    host.run(" && ".join(first for first, _ in MANUAL.steps if not first.startswith("/etc/")))
    status = host.ask(PLAIN, "GET", "/v1/kv/shop/motto")[0]
    require(status == 403, f"a request without a token has got {status}")
