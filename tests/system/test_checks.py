"""The shared checks fail on a cluster that lacks what they check, and if their query fails."""

import checks
import etcd
import hardening
import pytest
import scenarios
from changes import assert_flag, assert_no_difference, temporarily
from commands import CommandFailed

pytestmark = pytest.mark.topology("single", settings={"security": None})


def fails(check, *arguments, error=AssertionError):
    with pytest.raises(error):
        check(*arguments)


def test_hardening_checks_fail_without_the_profile(cluster):
    fails(hardening.assert_secrets_are_encrypted_and_audited, cluster)
    fails(hardening.assert_pods_are_confined, cluster)
    fails(hardening.assert_tls, cluster.control_planes[0])
    fails(scenarios.check_cis, cluster)


def test_checks_fail_if_the_cluster_differs_from_its_file(cluster):
    with temporarily(cluster, {"nodes.master2": {"role": "control-plane", "address": "10.0.0.102/24"}}):
        for check in (checks.assert_nodes_ready, checks.assert_members, checks.assert_one_web_pod_on_each_node, assert_no_difference):
            fails(check, cluster)
    with temporarily(cluster, {"endpoint.vip": "10.0.0.20"}):
        fails(checks.vip_owner, cluster)
    fails(assert_flag, cluster, "kube-apiserver", "--max-requests-inflight=600")


@pytest.mark.consumes_cluster
def test_checks_fail_on_a_damaged_cluster_and_on_a_failed_query(cluster):
    first, worker = cluster.control_planes[0], cluster.workers[0]
    checks.assert_working(cluster)
    worker.run("sysctl", "--write", "net.ipv4.ip_forward=0")
    fails(checks.assert_service_reaches_another_node, worker)
    fails(checks.assert_second_run_changes_nothing, [worker])
    worker.run("systemctl", "stop", "kubelet")
    fails(checks.assert_streams, worker)

    first.power("off")
    fails(checks.cordoned, cluster, error=CommandFailed)
    fails(etcd.is_running, first)
