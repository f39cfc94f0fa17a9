"""Writes container images as an OCI image layout (https://github.com/opencontainers/image-spec)."""

import gzip
import hashlib
import io
import json
import os
import tarfile
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]
MEDIA_TYPE = "application/vnd.oci.image"


@dataclass(frozen=True)
class File:
    """A regular file."""

    content: bytes
    mode: int = 0o644


@dataclass(frozen=True)
class Directory:
    """A directory. Parent directories are added automatically."""

    mode: int = 0o755


@dataclass(frozen=True)
class Symlink:
    """A symbolic link."""

    target: str


# The keys are paths without a leading slash.
Files = dict[str, File | Directory | Symlink]


@dataclass(frozen=True)
class Layer:
    """A stored layer, with the digest of its uncompressed content."""

    descriptor: dict[str, object]
    diff_id: str


def _digest(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


def _tar(files: Files) -> bytes:
    parents: Files = {str(parent): Directory() for path in files for parent in PurePosixPath(path).parents[:-1]}
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for path, entry in sorted((parents | files).items()):
            info = tarfile.TarInfo(path)
            content = b""
            if isinstance(entry, Symlink):
                info.type, info.mode, info.linkname = tarfile.SYMTYPE, 0o777, entry.target
            elif isinstance(entry, Directory):
                info.type, info.mode = tarfile.DIRTYPE, entry.mode
            else:
                info.mode, info.size, content = entry.mode, len(entry.content), entry.content
            tar.addfile(info, io.BytesIO(content))
    return out.getvalue()


class Layout:
    """A directory of images that can share layers."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._manifests: list[dict[str, object]] = []
        (directory / "blobs/sha256").mkdir(parents=True)
        (directory / "oci-layout").write_text(json.dumps({"imageLayoutVersion": "1.0.0"}))

    def add_layer(self, files: Files) -> Layer:
        """Stores a layer. Its files belong to root."""
        plain = _tar(files)
        return Layer(self._store("layer.v1.tar+gzip", gzip.compress(plain, compresslevel=1, mtime=0)), _digest(plain))

    def add_image(self, name: str, layers: list[Layer], config: dict[str, object]) -> None:
        """Stores an image under its full name."""
        image = {
            "architecture": ARCHITECTURE,
            "os": "linux",
            "config": config,
            "rootfs": {"type": "layers", "diff_ids": [layer.diff_id for layer in layers]},
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": f"{MEDIA_TYPE}.manifest.v1+json",
            "config": self._store("config.v1+json", json.dumps(image).encode()),
            "layers": [layer.descriptor for layer in layers],
        }
        descriptor = self._store("manifest.v1+json", json.dumps(manifest).encode())
        self._manifests.append({**descriptor, "annotations": {"org.opencontainers.image.ref.name": name}})
        (self._directory / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": self._manifests}))

    def _store(self, kind: str, content: bytes) -> dict[str, object]:
        digest = _digest(content)
        (self._directory / "blobs" / digest.replace(":", "/")).write_bytes(content)
        return {"mediaType": f"{MEDIA_TYPE}.{kind}", "digest": digest, "size": len(content)}
