"""Certificates for HTTPS, and tokens."""

import subprocess
from pathlib import Path

from .support import call

NEW_PAIR = "openssl req -x509 -days 365 -noenc -newkey ec -pkeyopt ec_paramgen_curve:P-256"


def make_certificates(folder: Path) -> dict[str, str]:
    """Writes an authority and a pair for loopback, and returns the settings that name them."""
    authority = "-subj /CN=authority -keyout ca.key -out ca.pem -addext keyUsage=keyCertSign"
    agent = (
        "-subj /CN=agent -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca.key"
        " -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1,DNS:localhost"
    )
    for words in [authority, agent]:
        call(f"{NEW_PAIR} {words}".split(), cwd=folder, stderr=subprocess.DEVNULL)
    return {f"tls_{it}_file": str(folder.resolve() / f"{it}.pem") for it in ["ca", "cert", "key"]}


def management_file(path: Path, secret: str) -> Path:
    """Writes a file for `http_tokens`."""
    path.touch(0o600)
    path.write_text(f"management {secret}\n")
    return path


def presenting(secret: str) -> dict[str, str]:
    return {"X-Consul-Token": secret} if secret else {}
