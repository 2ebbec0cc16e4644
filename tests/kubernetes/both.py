"""Tests packaging/kubernetes: with a real kube-apiserver, and as pods in network namespaces.

`tests/kubernetes/run reporter` runs only the first part. It needs root, `ip`, `nft` and `openssl`,
and installs etcd and Kubernetes from conda-forge. The logs stay in target/clients/kubernetes.
"""

import os
import subprocess
import sys

from tests.kubernetes.reporter.apiserver import kubectl
from tests.kubernetes.reporter.cluster import ISOLATED, isolated
from tests.kubernetes.reporter.story import play

PODS = [sys.executable, "-m", "tests.kubernetes.pods.all"]

if sys.argv[1:] not in ([], ["reporter"]):
    sys.exit(__doc__)
if sys.argv[1:] or ISOLATED in os.environ:
    sys.exit(isolated(play))
# Both parts mostly wait.
with subprocess.Popen(PODS, env={**os.environ, "KUBECTL": str(kubectl())}) as pods:
    code = isolated(play)
sys.exit(code or pods.returncode)
