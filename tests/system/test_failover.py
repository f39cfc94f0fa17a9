"""The reference topology, with load balancers and a private registry."""

import time

import pytest
import scenarios
from checks import assert_working, for_each, vip_owner
from commands import eventually
from registry import boot_with_registry

pytestmark = pytest.mark.topology("lecture", boot=boot_with_registry)


def test_cluster_bootstraps_with_a_private_registry(cluster):
    scenarios.check_bootstrap_with_registry(cluster)
    scenarios.check_node_reports(cluster)


def test_common_stall_keeps_a_watch_and_the_vip_owner(cluster):
    """All API servers and etcd members pause, as on a shared datastore."""

    def send(signal):
        for_each(cluster.control_planes, lambda node: node.run("pkill", f"-{signal}", "--exact", "kube-apiserver|etcd"))

    owner = vip_owner(cluster)
    with cluster.kubectl_at(cluster.endpoint).started("get", "configmaps", "--watch", "--output=name", "--request-timeout=0") as watch:
        watch.read_until("kube-root-ca")
        send("STOP")
        time.sleep(15)
        send("CONT")
        eventually(lambda: cluster.kubectl("create", "configmap", "after-the-stall", timeout=20), 60)
        # The health check's last decision about the stall comes 10 s after it.
        time.sleep(12)
        watch.read_until("after-the-stall")
        assert watch.poll() is None
    assert vip_owner(cluster) == owner
    assert_working(cluster)


def test_vip_fails_over(cluster):
    scenarios.fail_over(cluster)
