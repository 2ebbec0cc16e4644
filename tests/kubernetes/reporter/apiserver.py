"""A kube-apiserver with RBAC and its etcd. There are no controllers and no kubelets."""

import http.client
import json
import secrets
import ssl
import subprocess
from pathlib import Path
from typing import Any

from tests.harness import Process, call, peers, require, wait_long

VERSION = peers.version("kubernetes-server")
HOST, PORT = "::1", 6443
ACCOUNT = "system:serviceaccount:tidings:tidings-reporter"

Object = dict[str, Any]


class ApiServer:
    """Keeps its files in the current directory."""

    def __init__(self) -> None:
        self.admin = secrets.token_hex(16)
        self.certificate = Path("certificates/apiserver.crt").resolve()
        Path("users.csv").write_text(f"{self.admin},admin,admin,system:masters\n")
        rule = {"level": "Metadata", "users": [ACCOUNT], "omitStages": ["RequestReceived"]}
        policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [rule]}
        Path("audit.json").write_text(json.dumps(policy))
        call(["openssl", "ecparam", "-name=prime256v1", "-genkey", "-noout", "-out=accounts.key"])
        etcd, apiserver = peers.path("etcd"), peers.path("kube-apiserver")
        store = "http://127.0.0.1:2379"
        urls = [f"--{kind}-client-urls={store}" for kind in ["listen", "advertise"]]
        Process("etcd", [etcd, *urls, "--listen-peer-urls=http://127.0.0.1:2380"])
        flags = {
            "etcd-servers": store,
            "bind-address": HOST,
            "advertise-address": HOST,
            "secure-port": PORT,
            "endpoint-reconciler-type": "none",
            "service-cluster-ip-range": "fd00:10:96::/112",
            "cert-dir": self.certificate.parent,
            "token-auth-file": "users.csv",
            "authorization-mode": "RBAC",
            "service-account-issuer": "https://kubernetes.default.svc",
            "service-account-key-file": "accounts.key",
            "service-account-signing-key-file": "accounts.key",
            "audit-policy-file": "audit.json",
            "audit-log-path": "audit.log",
        }
        command = [apiserver, *(f"--{name}={value}" for name, value in flags.items())]
        self.process = Process("apiserver", command).process
        wait_long("the API server is ready", self.is_ready, 0.3)

    def is_ready(self) -> bool:
        require(self.process.poll() is None, "the API server has ended")
        try:
            return self.request("GET", "/readyz")[0] == 200
        except OSError:
            return False

    def request(
        self, method: str, path: str, body: Object | None = None, token: str = ""
    ) -> tuple[int, str]:
        context = ssl.create_default_context(cafile=self.certificate)
        connection = http.client.HTTPSConnection(HOST, PORT, timeout=60, context=context)
        kind = "strategic-merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {token or self.admin}"}
        headers["Content-Type"] = f"application/{kind}"
        try:
            connection.request(method, path, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def call(self, method: str, path: str, body: Object | None = None) -> Object:
        status, text = self.request(method, path, body)
        require(status < 300, f"{method} {path}: {status} {text}")
        return dict(json.loads(text))

    def apply(self, directory: Path) -> None:
        """Unknown fields are errors, and so are warnings such as those of Pod Security."""
        command = [*peers.command("kubectl"), f"--server=https://[{HOST}]:{PORT}"]
        command += [f"--token={self.admin}"]
        command += [f"--certificate-authority={self.certificate}", "--kubeconfig=/dev/null"]
        command += ["--cache-dir=cache", "--warnings-as-errors", "apply", "--validate=strict"]
        done = subprocess.run(
            [*command, "-k", directory], check=False, capture_output=True, text=True, timeout=300
        )
        require(not done.returncode and not done.stderr, f"apply -k {directory}: {done.stderr}")

    def verbs(self) -> list[str]:
        """The requests of the reporters' account so far."""
        lines = Path("audit.log").read_text().split("\n")[:-1]
        return [json.loads(line)["verb"] for line in lines]
