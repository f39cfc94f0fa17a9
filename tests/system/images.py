"""Bakes the images that the system tests boot. tools/test-image caches them by their inputs."""

import functools
import os
import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from commands import ROOT, run

# A first bake compiles Kubernetes.
BAKE_TIMEOUT_SECONDS = 2 * 3600


@dataclass(frozen=True)
class Image:
    directory: Path
    # The kubectl of this image's Kubernetes.
    kubectl: Path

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
    def kubernetes(self):
        return "v" + re.sub(r"-\d{6}\.\d{4}-\w+$", "", self.version)

    @property
    def update(self):
        """The directory for `kindling upgrade`. Only an image from `successor` has one."""
        return self.directory / "update"

    def successor(self, kubernetes=None):
        """Returns a later image with an update, by default of the tests' default Kubernetes version."""
        baked = datetime.strptime(self.version.split("-")[-2], "%y%m%d.%H%M").replace(tzinfo=UTC)
        # Images of one Kubernetes version are ordered by their time.
        return bake(kubernetes, UPDATE="1", SOURCE_DATE_EPOCH=str(int((baked + timedelta(hours=1)).timestamp())))


@functools.cache
def bake(kubernetes=None, disk=False, **options):
    environment = os.environ | options | {"TREE_ONLY": "" if disk else "1"} | ({"KUBERNETES_VERSION": kubernetes} if kubernetes else {})

    def printed_directory(*command):
        return ROOT / run(*command, cwd=ROOT, env=environment, timeout=BAKE_TIMEOUT_SECONDS).stdout.strip()

    baked = not (kubernetes or options) and os.environ.get("TEST_IMAGE")
    directory = ROOT / baked if baked else printed_directory("tools/test-image", "--named")
    return Image(directory, printed_directory("tests/kubernetes/build") / "bin/kubectl")
