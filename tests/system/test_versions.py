"""Each supported minor version of Kubernetes, and each runtime, bootstraps with the hardened profile and restores a snapshot."""

import os

import pytest
import scenarios
from cluster import RUNTIME, Cluster
from commands import ROOT
from hardening import assert_hardened
from registry import assert_images_are_pulled, boot_with_registry
from upgrades import numbers

PINNED = sorted((path.name.removeprefix("kubernetes-") for path in ROOT.glob("tests/kubernetes/*/kubernetes-v*")), key=numbers)
# By default, the newest patch of each minor version.
VERSIONS = os.environ.get("VERSIONS", "").split() or {numbers(version)[1]: version for version in PINNED}.values()
# The image has no container images for CRI-O.
BOOT = boot_with_registry if RUNTIME == "crio" else Cluster.up


def on(version):
    return pytest.param(version, marks=pytest.mark.topology("single", kubernetes=version, boot=BOOT))


@pytest.mark.parametrize("version", [on(version) for version in VERSIONS])
@pytest.mark.consumes_cluster
def test_version(cluster, version):
    assert cluster.image.kubernetes == version
    scenarios.check_bootstrap(cluster)
    if RUNTIME == "docker":
        scenarios.check_docker_settings(cluster)
    if RUNTIME == "crio":
        assert_images_are_pulled(cluster)
    if RUNTIME == "containerd":
        assert_hardened(cluster)
        scenarios.check_cis(cluster)
    scenarios.restore_a_nodes_snapshot(cluster)
