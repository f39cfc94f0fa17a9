"""A hardened dual-stack cluster with a second subnet and a DHCP worker."""

import pytest
import scenarios
from changes import assert_no_difference
from checks import assert_pod_network, in_web_pod, names
from commands import eventually, retry
from hardening import assert_hardened
from workloads import service

pytestmark = pytest.mark.topology("routed")


def assert_reaches_all_nodes(node, name):
    # A Service picks its backends at random, so 30 requests all but certainly reach each of three nodes.
    responses = in_web_pod(node, f"for n in $(seq 30); do timeout 3 wget -qO- http://{name}/ || exit; done")
    assert sorted(set(responses.split())) == names(node.cluster.nodes)


def test_cluster_bootstraps(cluster):
    scenarios.check_bootstrap(cluster)
    (lease,) = map(str.split, (cluster.state / "dhcp.leases").read_text().splitlines())
    _, mac, _, _, client_id = lease
    assert client_id == f"01:{mac}"
    assert_no_difference(cluster)


@pytest.mark.parametrize("family", [4, 6])
def test_service_reaches_all_nodes_from_each_node_and_from_outside(cluster, family):
    name, node_port = f"web{family}", 30080 + family
    assert_pod_network(cluster)
    cluster.kubectl.apply(service(name, "web", {"port": 80, "nodePort": node_port}, type="NodePort", ipFamilies=[f"IPv{family}"]))
    (address,) = cluster.kubectl.json("get", "service", name)["spec"]["clusterIPs"]
    assert address.startswith({4: "10.", 6: "fd00:10:96::"}[family])
    for node in cluster.nodes:
        retry(lambda node=node: assert_reaches_all_nodes(node, name), 90)
        url = f"http://{node.address if family == 4 else f'[{node.address6}]'}:{node_port}/"
        eventually(lambda url=url: cluster.curl("--fail", url), 30)


def test_upgrade_plan_reports_an_operators_edit_but_no_setting_of_kindling(cluster):
    patch = ["--namespace=kube-flannel", "patch", "configmap", "kube-flannel-cfg", "--patch"]
    cluster.kubectl(*patch, '{"data": {"edited": "yes"}}')
    update = scenarios.empty_update(cluster, f"{cluster.image.kubernetes.rpartition('.')[0]}.99")
    warnings = cluster.kindling.json("upgrade", update, "--dry-run")["warning_details"]
    edits = [warning["message"].rpartition(" fields of ")[2] for warning in warnings if warning["reason"].endswith("-edit-lost")]
    assert edits == ["kube-flannel/kube-flannel-cfg: edited"]
    cluster.kubectl(*patch, '{"data": {"edited": null}}')


def test_each_part_of_the_hardened_profile_has_its_effect(cluster):
    assert_hardened(cluster)


def test_nodes_pass_the_scored_cis_items(cluster):
    scenarios.check_cis(cluster)
