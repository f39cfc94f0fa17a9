"""The fixtures of the system tests. Tests with the same topology share one cluster, and each leaves it healthy."""

import os
import re
import signal
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import images
import pytest
from cluster import SUITE, Cluster
from commands import ROOT, run

# pytest explains a failed assertion only in the modules that it rewrites.
pytest.register_assert_rewrite(*{path.stem for path in Path(__file__).parent.glob("*.py")} - sys.modules.keys())

FAILED = pytest.StashKey[bool]()
FAILED_LOGS = ROOT / "build/system/failed" / SUITE


@dataclass(frozen=True)
class Topology:
    """The arguments of the marker `topology`."""

    name: str
    driver: str = "machines"
    kubernetes: str = ""
    # The optional add-ons whose images are baked in, separated by spaces.
    addons: str = ""
    # Bakes a disk for nspawn containers too.
    disk: bool = False
    # Dotted keys that replace those of the topology's file.
    settings: dict = field(default_factory=dict)
    # Names the cluster directory. The state is then in it, where `kindling up` puts it by default.
    directory: str = ""
    # Takes the rendered cluster, and boots it.
    boot: Callable = Cluster.up
    # Has the arguments of `images.bake`, for an image that needs more than these fields.
    bake: Callable = images.bake

    @classmethod
    def of(cls, item):
        marker = item.get_closest_marker("topology")
        return cls(*marker.args, **marker.kwargs) if marker else cls("small")

    def cluster(self):
        options = {"ADDONS": self.addons} if self.addons else {}
        needs_disk = self.disk or self.driver == "qemu"
        if needs_disk:
            run(ROOT / "image/qemu-packages")
        image = self.bake(self.kubernetes, disk=needs_disk, **options)
        return Cluster(self.name, image, self.driver, self.directory)


class Clusters:
    """Runs one cluster at a time."""

    def __init__(self, keep):
        self.keep = keep
        self.topology = self.current = None

    def get(self, topology):
        if topology != self.topology:
            self.release()
            self.topology, self.current = topology, topology.cluster()
            if self.keep and self.current.exists():
                self.current.wait_until_healthy()
            else:
                self.current.render(topology.settings)
                topology.boot(self.current)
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
    topologies = [Topology.of(item) for item in items]
    items.sort(key=lambda item: (topologies.index(Topology.of(item)), item.get_closest_marker("consumes_cluster") is not None))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.skipped and os.environ.get("CI"):
        report.outcome, report.longrepr = "failed", f"a skipped test fails in CI: {report.longrepr}"
    # An interrupted test has no report, so a test counts as failed until it has passed.
    item.stash[FAILED] = report.when == "setup" or report.failed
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
            clusters.current.save_logs(FAILED_LOGS / item.name)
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
    """A rendered cluster, for a test that boots the nodes itself. Its logs are kept as those of `cluster` are."""
    clusters.release()
    topology = Topology.of(request.node)
    cluster = topology.cluster()
    try:
        cluster.render(topology.settings)
        yield cluster
        if request.node.stash[FAILED]:
            cluster.save_logs(FAILED_LOGS / request.node.name)
    finally:
        cluster.remove()


@pytest.fixture
def kubectl(request, cluster):
    """kubectl in a new namespace that admits privileged pods. The namespace is deleted after the test."""
    name = re.sub(r"[^a-z0-9]+", "-", request.node.name.removeprefix("test_").lower())[:60].strip("-")
    labels = {"pod-security.kubernetes.io/enforce": "privileged", "pod-security.kubernetes.io/warn": "privileged"}
    cluster.kubectl("delete", "namespace", name, "--ignore-not-found", "--timeout=120s")
    cluster.kubectl.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
    kubectl = cluster.kubectl.in_namespace(name)
    # Pods are refused until the controller has created this account.
    kubectl("wait", "--for=create", "serviceaccount/default", "--timeout=60s")
    yield kubectl
    if not request.node.stash[FAILED] and not request.node.get_closest_marker("consumes_cluster"):
        kubectl("delete", "namespace", name, "--ignore-not-found", "--timeout=120s")
