#!/usr/bin/env python3
"""Joins archives of oci.py under one index: join_images.py JOINED ARCHIVE ARCHIVE...

`skopeo copy --all oci-archive:JOINED ...` gives them one name in a registry, from which each host
then pulls the image for its processor.
"""

import hashlib
import json
import sys
import tarfile

from oci import write_archive

INDEX = "application/vnd.oci.image.index.v1+json"


def files_of(archive: str) -> dict[str, bytes]:
    with tarfile.open(archive) as tar:
        return {member.name: file.read() for member in tar if (file := tar.extractfile(member))}


def main(joined: str, archives: list[str]) -> None:
    images = []
    blobs: dict[str, bytes] = {}
    for files in map(files_of, archives):
        images += json.loads(files["index.json"])["manifests"]
        blobs |= {name: data for name, data in files.items() if name.startswith("blobs/")}

    names = [image.pop("annotations") for image in images]
    processors = {image["platform"]["architecture"] for image in images}
    if len(processors) < len(images) or any(name != names[0] for name in names):
        raise SystemExit(f"{archives}: expected images of one version, for different processors")

    # Tools take the entries of index.json for unrelated images, so this index is a blob below it.
    index = json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": images}).encode()
    digest = hashlib.sha256(index).hexdigest()
    blobs[f"blobs/sha256/{digest}"] = index

    described = {"mediaType": INDEX, "digest": f"sha256:{digest}", "size": len(index)}
    write_archive(joined, {**described, "annotations": names[0]}, blobs)


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    main(sys.argv[1], sys.argv[2:])
