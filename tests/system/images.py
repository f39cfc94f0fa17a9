"""Bakes the images that the system tests boot. tools/test-image caches them by their inputs."""

import fcntl
import functools
import os
import re
from dataclasses import dataclass, field
from pathlib import Path

from commands import ROOT, run, script_output


@dataclass(frozen=True)
class Image:
    directory: Path
    # The kubectl of this image's Kubernetes.
    kubectl: Path
    # The arguments of `bake`, which a successor shares.
    options: dict = field(default_factory=dict, compare=False)

    @property
    def archives(self):
        """The directory with the container images that were baked in."""
        return self.kubectl.parents[1] / "images"

    @property
    def etcd_version(self):
        return re.search(r"etcd Version: (\S+)", run(self.kubectl.with_name("etcd"), "--version").stdout)[1]

    @property
    def version(self):
        return (self.directory / "version").read_text().strip()

    @property
    def root_hash(self):
        return (self.directory / "kindling.roothash").read_text().strip()

    @property
    def kubernetes(self):
        return "v" + re.sub(r"-\d{6}\.\d{4}-\w+$", "", self.version)

    @property
    def update(self):
        """The directory for `kindling upgrade`. Only an image from `successor` has one."""
        return self.directory / "update"

    def successor(self, kubernetes=None):
        """Returns a later image with an update, by default of the tests' default Kubernetes version."""
        return bake(kubernetes, **self.options | {"AFTER": str(self.directory)})


@functools.cache
def bake(kubernetes=None, disk=False, **options):
    variables = options | {"TREE_ONLY": "" if disk else "1"} | ({"KUBERNETES_VERSION": kubernetes} if kubernetes else {})
    baked = not (kubernetes or options) and os.environ.get("TEST_IMAGE")
    directory = baked or script_output("tools/test-image", "--named", **variables)
    # Until this process exits, the bakes of a concurrent suite do not remove the image.
    fcntl.flock(os.open(ROOT / directory, os.O_RDONLY), fcntl.LOCK_SH)
    return Image(ROOT / directory, kubectl_of(kubernetes), options | {"disk": disk})


def kubectl_of(kubernetes):
    return ROOT / script_output("tests/kubernetes/build", **({"KUBERNETES_VERSION": kubernetes} if kubernetes else {})) / "bin/kubectl"
