"""A cluster of one node takes a change that reboots, and a cluster of two nodes grows."""

import pytest
from changes import apply, assert_no_difference, boot_ids, kubelet_configuration
from checks import assert_working
from commands import assert_matches, eventually
from secret_checks import assert_tokens_are_deleted


@pytest.mark.topology("demo-single")
def test_only_node_reboots_although_cluster_dns_cannot_start_until_it_is_uncordoned(cluster):
    cluster.kindling.set({"network.mtu": 1400})
    assert_matches(cluster.kindling("apply", "--yes", "--health-timeout", "3m").output, f"^{cluster.nodes[0].name}: reboot")
    assert_no_difference(cluster)


@pytest.mark.topology("single")
def test_worker_that_no_other_seed_lists_gets_its_certificate_and_loses_its_token(cluster):
    cluster.kindling.set({"nodes.node3": {"role": "worker", "address": "10.0.0.106/24"}})
    cluster.kindling("render", "--node", "node3")
    cluster.up()
    eventually(lambda: cluster.kindling("node", "status", "node3"))
    assert kubelet_configuration(cluster.node("node3"))["serverTLSBootstrap"]
    assert_tokens_are_deleted(cluster)
    apply(cluster, {})


@pytest.mark.topology("single")
@pytest.mark.consumes_cluster
def test_control_plane_nodes_and_a_worker_are_added_without_a_reboot(cluster):
    others = cluster.nodes
    before = boot_ids(cluster)
    settings = {f"nodes.master{number}": {"role": "control-plane", "address": f"10.0.0.10{number}/24"} for number in (2, 3)}
    settings["nodes.node2"] = {"role": "worker", "address": "10.0.0.105/24"}
    cluster.kindling.set(settings | {"api_server_args.max-requests-inflight": "900", "kubelet.containerLogMaxFiles": 8})
    cluster.kindling("apply", "--yes")
    cluster.up()
    assert_working(cluster)
    assert_no_difference(cluster)
    cluster.workers[0].run("getent", "hosts", "node2")
    assert boot_ids(cluster, others) == before
    for node in cluster.control_planes:
        node.run("systemctl", "is-active", "keepalived")
