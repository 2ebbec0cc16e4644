#!/usr/bin/env python3
"""Writes an OCI image archive with one static program: oci.py PROGRAM NOTICES VERSION ARCHIVE.

`podman load -i ARCHIVE`, `docker load -i ARCHIVE` and `skopeo copy oci-archive:ARCHIVE ...` read it.
It needs no daemon and no registry.
"""
import gzip
import hashlib
import io
import json
import os
import sys
import tarfile
import time

EPOCH = int(os.environ.get("SOURCE_DATE_EPOCH", "0"))
GZIP_LEVEL = int(os.environ.get("GZIP_LEVEL", "9"))
USER = 65532  # as in other distroless images
AARCH64 = b"\xb7\0"  # the machine in the header of an ELF file


def entry(name, size=0, mode=0o755, kind=tarfile.REGTYPE, owner=0):
    info = tarfile.TarInfo(name)
    info.size, info.mode, info.type, info.mtime = size, mode, kind, EPOCH
    info.uid = info.gid = owner
    return info


def layer(program, notices):
    raw = io.BytesIO()
    with tarfile.open(fileobj=raw, mode="w") as tar:
        tar.addfile(entry("data", mode=0o700, kind=tarfile.DIRTYPE, owner=USER))
        tar.addfile(entry("tmp", mode=0o1777, kind=tarfile.DIRTYPE))  # for `agent --dev`
        for folder in ["var", "var/log"]:
            tar.addfile(entry(folder, kind=tarfile.DIRTYPE))
        # The settings of `tidings setup` put the audit log there.
        tar.addfile(entry("var/log/tidings", mode=0o700, kind=tarfile.DIRTYPE, owner=USER))
        tar.addfile(entry("tidings", len(program)), io.BytesIO(program))
        tar.addfile(entry("NOTICES", len(notices), 0o644), io.BytesIO(notices))
    return raw.getvalue()


def path_of(described):
    return "blobs/" + described["digest"].replace(":", "/")


def write_archive(archive, described, files):
    """Adds the files that make the archive an OCI layout with the described image or index."""
    index = {"schemaVersion": 2, "manifests": [described]}
    layout = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}', "index.json": json.dumps(index).encode()}
    with tarfile.open(archive, "w") as tar:
        for name, data in (layout | files).items():
            tar.addfile(entry(name, len(data), 0o644), io.BytesIO(data))


def main(program, notices, version, archive):
    with open(program, "rb") as file, open(notices, "rb") as text:
        code = file.read()
        raw = layer(code, text.read())
    blobs = {}

    def add(data, media_type):
        digest = hashlib.sha256(data).hexdigest()
        blobs[f"blobs/sha256/{digest}"] = data
        return {"mediaType": media_type, "digest": f"sha256:{digest}", "size": len(data)}

    config = {
        "created": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(EPOCH)),
        "architecture": "arm64" if code[18:20] == AARCH64 else "amd64",
        "os": "linux",
        "config": {
            "User": f"{USER}:{USER}",  # without a group, Docker would take that of root
            "Entrypoint": ["/tidings"],
            "Cmd": ["agent", "--data-dir", "/data"],
            "Env": ["XDG_STATE_HOME=/data"],  # for other commands, which may lack that flag
            "ExposedPorts": {"7946/tcp": {}, "7946/udp": {}, "8500/tcp": {}},
            "Volumes": {"/data": {}},
            "StopSignal": "SIGTERM",
        },
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(raw).hexdigest()}"]},
    }
    kind = "application/vnd.oci.image."
    manifest = {
        "schemaVersion": 2,
        "mediaType": kind + "manifest.v1+json",
        "config": add(json.dumps(config).encode(), kind + "config.v1+json"),
        "layers": [add(gzip.compress(raw, GZIP_LEVEL, mtime=0), kind + "layer.v1.tar+gzip")],
    }
    described = add(json.dumps(manifest).encode(), manifest["mediaType"])
    name = f"tidings:{version}"
    described["annotations"] = {
        "org.opencontainers.image.ref.name": name,
        # A kubelet looks for the short name in this form.
        "io.containerd.image.name": f"docker.io/library/{name}",
    }
    described["platform"] = {"architecture": config["architecture"], "os": config["os"]}

    # Without containerd's image store, Docker reads only manifest.json.
    layers = [path_of(part) for part in manifest["layers"]]
    for_docker = [{"Config": path_of(manifest["config"]), "RepoTags": [name], "Layers": layers}]
    write_archive(archive, described, {"manifest.json": json.dumps(for_docker).encode(), **blobs})


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    main(*sys.argv[1:])
