"""An issuer enrols nobody while a member, even a failed one, runs a release without issuers."""

import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.harness import TIDINGS, Cluster, call, free_port, wait
from tests.harness.agents import Agent, toml
from tests.harness.waiting import require

TOKEN = "the-token-with-which-hosts-enrol"
REFUSAL = "runs a release without issuers"
SELF_SIGNED = (
    "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem "
    "-subj /CN=issuer -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
)


def write_files(folder: Path, previous: Path | str) -> None:
    """The previous release makes the authority, and this one adds an issuer."""

    def run(program: Path | str, words: str) -> None:
        call([program, *words.split()], cwd=folder, stdout=subprocess.DEVNULL)

    issues = [f"authority issue {name}" for name in "ab"]
    for words in ["keyring add keyring", "authority init", *issues]:
        run(previous, words)
    shutil.copy(folder / "authorities.txt", folder / "earlier.txt")
    run(TIDINGS, "authority delegate web --names web-* --force")
    run("openssl", SELF_SIGNED)
    for name, text in [("token", TOKEN), ("tokens", f"write {TOKEN}")]:
        (folder / name).touch(0o600)
        (folder / name).write_text(text)
    https = f"127.0.0.1:{free_port()}"
    agents: dict[str, dict[str, object]] = {
        "a": {
            "authorities": f"{folder}/authorities.txt",
            "issuer_key": f"{folder}/web.issuer",
            "https": https,
            "tls_cert_file": f"{folder}/cert.pem",
            "tls_key_file": f"{folder}/key.pem",
            "http_tokens": f"{folder}/tokens",
            "acl_default_policy": "allow",
        },
        "b": {},
        "web-1": {
            "enrol": [f"https://{https}"],
            "enrol_token_file": f"{folder}/token",
            "tls_ca_file": f"{folder}/cert.pem",
        },
    }
    for name, own in agents.items():
        signed = {
            "signatures": "require",
            "keyring": f"{folder}/keyring",
            "certificate": f"{folder}/{name}.cert",
            "authorities": f"{folder}/earlier.txt",
        }
        (folder / f"{name}.toml").write_text(toml({**signed, **own}))


def sees(agent: Agent, name: str, status: str) -> bool:
    members = agent.ask("GET", "/v1/tidings/members")
    return any((it["name"], it["status"]) == (name, status) for it in members)


def check_issuers(previous: Path | str) -> None:
    if b"delegate" in subprocess.check_output([previous, "authority", "--help"]):
        print("skipped issuers: the previous release has them")
        return
    with tempfile.TemporaryDirectory() as folder, Cluster() as members:
        write_files(Path(folder), previous)
        issuer = members.add("a", "--config", f"{folder}/a.toml")
        older = members.add("b", "--config", f"{folder}/b.toml", binary=previous)
        wait("the issuer reports b", lambda: REFUSAL in issuer.get("/v1/tidings/verdict")[1])
        drops = older.ask("GET", "/v1/tidings/status")["drops"]
        require("drop_malformed" not in drops, "b takes a delegation for damage")
        older.kill()
        wait("b has failed", lambda: sees(issuer, "b", "failed"))
        host = Agent("web-1", issuer, ["--config", f"{folder}/web-1.toml"]).launch()
        members.agents[host.name] = host
        wait("the host is told to wait", lambda: REFUSAL in host.process.log.read_text())
        older.binary = TIDINGS
        older.start()
        wait("b accepts the enrolled host", lambda: sees(older, "web-1", "alive"))
    print("ok issuers: a host enrols once the last member is upgraded", flush=True)
