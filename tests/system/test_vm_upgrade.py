"""A minor upgrade of one VM, with real slots, boot counting and boot loader."""

import pytest
import upgrades
from checks import assert_pod_network, assert_streams, cordoned
from commands import ROOT, eventually, retry, run
from upgrades import PREVIOUS
from workloads import is_ready

# Emulation takes minutes for what takes seconds elsewhere.
SECONDS_PER_TRY = 200


def assert_runs_from_slot(cluster, image):
    (node,) = cluster.kubectl.items("nodes")
    assert is_ready(node) and node["metadata"]["annotations"]["kindling/root-hash"] == image.root_hash
    assert (node["metadata"]["labels"]["kindling/image"], node["status"]["nodeInfo"]["kubeletVersion"]) == (image.version, image.kubernetes)
    assert cluster.kubectl.json("version")["serverVersion"]["gitVersion"] == image.kubernetes


def assert_works(cluster, image):
    retry(lambda: assert_runs_from_slot(cluster, image), 600)
    # An emulated node starts its pods up to ten minutes after its API server, and each query delays them.
    dns = ["pods", "--namespace=kube-system", "--selector=k8s-app=kube-dns"]
    eventually(lambda: {is_ready(pod) for pod in cluster.kubectl.items(*dns)} == {True}, 1200, interval=10)
    assert cordoned(cluster) == set()
    cluster.kubectl("get", "configmap", "written-before")
    retry(lambda: assert_pod_network(cluster), 600)
    retry(lambda: assert_streams(cluster.nodes[0]), 150)


@pytest.mark.topology("demo-single", driver="qemu", kubernetes=PREVIOUS)
@pytest.mark.timeout(4 * 3600)
def test_vm_whose_new_kubelet_fails_returns_to_its_version_and_is_upgraded_after_a_resume(unstarted):
    cluster, (node,), image = unstarted, unstarted.nodes, unstarted.image.successor()
    node.at_first_boot(upgrades.failing_kubelet(SECONDS_PER_TRY))
    cluster.up("--timeout", 3600)
    if run("bash", "-c", ". tests/lib/kvm.sh; kvm_works", cwd=ROOT, exit=None).returncode:
        # An emulated control plane is not taken for a dead one.
        pods = cluster.kubectl.items("pods", "--namespace=kube-system", "--selector=tier=control-plane")
        assert [pod["spec"]["containers"][0]["livenessProbe"]["failureThreshold"] for pod in pods] == [90] * 4
    cluster.kubectl("create", "configmap", "written-before")

    stopped = "stopped: cp1: this node did not become Ready in three boots"
    upgrades.upgrade(cluster, image.update, "--yes", "--health-timeout", "25m", prints=stopped, exit=1)
    assert node.console.count("timed out waiting for the node to become Ready after the update") == 3
    # The new image had rendered its manifests.
    logs = ["node", "logs", node.name, "--unit", "kindling", "--since", "6h"]
    eventually(lambda: f"for Kubernetes {image.kubernetes}" in cluster.kindling(*logs).stdout, 300)
    assert_works(cluster, cluster.image)

    upgrades.resume(cluster, image)
    assert_works(cluster, image)
    slots = cluster.kindling.json("node", "slots", node.name)["nodes"][0]["result"]
    assert [slot.get("tries_left") for slot in slots if slot["state"] == "running"] == [None]
