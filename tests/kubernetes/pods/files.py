"""The image and the volumes of pods, with the owners and modes that a kubelet gives them."""

import base64
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from tests.harness import CHECKOUT, call

Object = dict[str, Any]


class Image:
    """The image of packaging/oci.py. The program is added later, which saves compressing it."""

    def __init__(self, program: Path) -> None:
        self.root = Path("image").resolve()
        call([sys.executable, CHECKOUT / "packaging/oci.py", os.devnull, os.devnull, 0, "oci.tar"])
        call(["tar", "--extract", "--file", "oci.tar", "--one-top-level=oci"])

        def blob(described: Object) -> Path:
            return Path("oci/blobs", *described["digest"].split(":"))

        index = json.loads(Path("oci/index.json").read_text())
        manifest = json.loads(blob(index["manifests"][0]).read_text())
        config = json.loads(blob(manifest["config"]).read_text())
        self.entrypoint: list[str] = config["config"]["Entrypoint"]
        self.root.mkdir()
        call(["tar", "--extract", "--file", blob(manifest["layers"][0]), "--directory", self.root])
        shutil.copyfile(program, self.inside(self.entrypoint[0]))
        # Only the packaged program is static.
        needed = subprocess.run(["ldd", program], check=False, capture_output=True, text=True)
        for library in re.findall(r"(/\S+) \(0x", needed.stdout):
            self.inside(library).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(library, self.inside(library))
        for folder in ["proc", "etc", "dev"]:
            self.inside(folder).mkdir()
        self.inside("etc/resolv.conf").touch()
        self.inside("dev/stdout").symlink_to("/proc/self/fd/1")

    def inside(self, path: str) -> Path:
        return self.root / path.removeprefix("/")


def create_volume(path: Path, group: int, mode: int) -> None:
    """A volume belongs to root, and to the pod's fsGroup."""
    path.mkdir(parents=True)
    os.chown(path, 0, group)
    path.chmod(0o2000 | mode)


def attach_claim(path: Path, group: int) -> None:
    """Prepares a volume that outlasts its pod."""
    if not path.exists():
        create_volume(path, group, 0o775)
        (path / "lost+found").mkdir(0o700)
    # Some storage drivers apply fsGroup to all files at each mount.
    call(["chmod", "--recursive", "g+rwX", path])


def contents(source: Object) -> dict[str, bytes]:
    """The files of a Secret or a ConfigMap."""
    decode = base64.b64decode if source["kind"] == "Secret" else str.encode
    return {name: decode(text) for name, text in source["data"].items()}


def project(source: Object, volume: Path, mode: int) -> None:
    """Replaces all files in one step: each is a link through `..data` to their directory."""
    version = Path(tempfile.mkdtemp(prefix="..", dir=volume))
    version.chmod(0o2755)
    for name, data in contents(source).items():
        (version / name).write_bytes(data)
        (version / name).chmod(mode | 0o440)  # fsGroup adds these bits
        if not (volume / name).is_symlink():
            (volume / name).symlink_to(f"..data/{name}")
    current = volume / "..data"
    previous = current.resolve() if current.exists() else None
    (volume / "..next").symlink_to(version.name)
    (volume / "..next").rename(current)
    if previous:
        shutil.rmtree(previous)
