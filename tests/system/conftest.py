"""The fixtures of the system tests. Tests with the same topology share one cluster, and each leaves it healthy."""

import os
import re
import signal
from dataclasses import dataclass, replace

import pytest
from cluster import Cluster
from commands import ROOT, run
from images import bake

FAILED = pytest.StashKey[bool]()


@dataclass(frozen=True, order=True)
class Topology:
    """The arguments of the marker `topology`."""

    name: str
    driver: str = "machines"
    kubernetes: str = ""
    # The optional add-ons whose images are baked in, separated by spaces.
    addons: str = ""

    @classmethod
    def of(cls, item):
        marker = item.get_closest_marker("topology")
        return cls(*marker.args, **marker.kwargs) if marker else cls("small")


class Clusters:
    """Runs one cluster at a time."""

    def __init__(self, keep):
        self.keep = keep
        self.topology = self.current = None

    def get(self, topology):
        if topology != self.topology:
            self.release()
            options = {"ADDONS": topology.addons} if topology.addons else {}
            image = bake(topology.kubernetes, disk=topology.driver == "qemu", **options)
            self.topology, self.current = topology, Cluster(topology.name, image, topology.driver)
            if self.keep and self.current.exists():
                self.current.wait_until_healthy()
            else:
                self.current.render()
                self.current.up()
                self.current.kindling("status")
        return self.current

    def release(self):
        if self.current:
            self.current.remove()
        self.topology = self.current = None


def pytest_addoption(parser):
    parser.addoption("--keep-cluster", action="store_true", help="leave the last cluster running, and use one that an earlier run has left")


def pytest_configure():
    # tests/suite stops a suite with SIGTERM, and the cluster must still be removed.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def pytest_collection_modifyitems(items):
    items.sort(key=lambda item: (Topology.of(item), item.get_closest_marker("consumes_cluster") is not None))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.skipped and os.environ.get("CI"):
        report.outcome, report.longrepr = "failed", f"a skipped test fails in CI: {report.longrepr}"
    item.stash[FAILED] = item.stash.get(FAILED, False) or report.failed
    return report


@pytest.fixture(scope="session")
def clusters(pytestconfig):
    if os.geteuid() != 0:
        pytest.skip("a local cluster needs root")
    clusters = Clusters(keep=pytestconfig.getoption("keep_cluster"))
    yield clusters
    if not clusters.keep:
        clusters.release()


@pytest.fixture
def cluster(request, clusters):
    """A healthy cluster. After a failure, its logs are kept in build/system/failed, and the next test gets a new cluster."""
    item = request.node

    def discard():
        if clusters.current:
            clusters.current.save_logs(ROOT / "build/system/failed" / item.name)
        if not clusters.keep:
            clusters.release()

    try:
        cluster = clusters.get(Topology.of(item))
        yield cluster
        if item.stash[FAILED]:
            discard()
        elif item.get_closest_marker("consumes_cluster"):
            clusters.release()
        else:
            cluster.wait_until_healthy()
    except Exception:
        discard()
        raise


@pytest.fixture
def unstarted(request, clusters):
    """A rendered cluster whose image has a disk, for a test that boots the nodes itself. Its logs stay in build/system/logs."""
    clusters.release()
    run(ROOT / "image/qemu-packages")
    topology = Topology.of(request.node)
    cluster = Cluster(topology.name, bake(topology.kubernetes, disk=True), topology.driver)
    try:
        cluster.render()
        yield cluster
        cluster.save_logs(ROOT / "build/system/logs" / request.node.name)
    finally:
        cluster.remove()


@pytest.fixture
def kubectl(request, cluster):
    """kubectl in a new namespace that admits privileged pods. The namespace is deleted after the test."""
    name = re.sub(r"[^a-z0-9]+", "-", request.node.name.removeprefix("test_").lower())[:60].strip("-")
    labels = {"pod-security.kubernetes.io/enforce": "privileged", "pod-security.kubernetes.io/warn": "privileged"}
    cluster.kubectl("delete", "namespace", name, "--ignore-not-found", "--timeout=120s")
    cluster.kubectl.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
    kubectl = replace(cluster.kubectl, namespace=name)
    # Pods are refused until the controller has created this account.
    kubectl("wait", "--for=create", "serviceaccount/default", "--timeout=60s")
    yield kubectl
    if not request.node.stash[FAILED] and not request.node.get_closest_marker("consumes_cluster"):
        kubectl("delete", "namespace", name, "--ignore-not-found", "--timeout=120s")
