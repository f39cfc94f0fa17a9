"""A hardened dual-stack cluster with a second subnet and a DHCP worker."""

import pytest
import scenarios
import upgrades
from changes import apply, assert_no_difference, boot_ids
from checks import assert_pod_network, assert_working, in_web_pod, names
from commands import eventually, retry, run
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


def check_service(cluster, family):
    name, node_port = f"web{family}", 30080 + family
    assert_pod_network(cluster)
    cluster.kubectl.apply(service(name, "web", {"port": 80, "nodePort": node_port}, type="NodePort", ipFamilies=[f"IPv{family}"]))
    (address,) = cluster.kubectl.json("get", "service", name)["spec"]["clusterIPs"]
    assert address.startswith({4: "10.", 6: "fd00:10:96::"}[family])
    for node in cluster.nodes:
        retry(lambda node=node: assert_reaches_all_nodes(node, name), 90)
        url = f"http://{node.address if family == 4 else f'[{node.address6}]'}:{node_port}/"
        eventually(lambda url=url: cluster.curl("--fail", url), 30)


@pytest.mark.parametrize("family", [4, 6])
def test_service_reaches_all_nodes_from_each_node_and_from_outside(cluster, family):
    check_service(cluster, family)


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


def change_lease(cluster, worker):
    """Replaces the DHCP server of `kindling up` by one that assigns only another address."""
    new, leases = "10.0.1.151" if worker.address == "10.0.1.150" else "10.0.1.150", cluster.state / "dhcp.leases"
    assert f"{worker.address}/24" in cluster.kindling("node", "network", worker.name).stdout
    before = boot_ids(cluster, [worker])
    run("pkill", "-KILL", "--full", "--", f"--dhcp-leasefile={leases}")
    leases.unlink()
    options = ["--no-daemon", "--conf-file=/dev/null", "--port=0", "--no-ping", "--dhcp-authoritative", f"--dhcp-range={new},{new}"]
    cluster.serve("dhcp", "dnsmasq", *options, f"--dhcp-leasefile={leases}")
    worker.run("networkctl", "reconfigure", "host0")
    eventually(lambda: boot_ids(cluster, [worker]) != before, 300)
    assert cluster.node(worker.name).address == new
    assert_working(cluster)
    assert_no_difference(cluster)


def change_ipv6_gateway(cluster):
    cluster.kindling.cluster_file.write_text(cluster.kindling.cluster_file.read_text().replace("fe80::1", "fd00:1::1"))
    run(*cluster.gateway, "sysctl", "--write", "net.ipv6.icmp.echo_ignore_all=1")
    output = cluster.kindling("apply", "--yes", "--direct", "node2", "--health-timeout", "20s", exit=1).output
    assert "the gateway fd00:1::1 is unreachable: it does not respond to neighbor solicitations" in output
    cluster.kindling("status", "--watch", "5m")
    run(*cluster.gateway, "ip", "address", "add", "fd00:1::1", "dev", "br1", "nodad")
    apply(cluster, {}, "network.gateway6")
    for worker in cluster.workers:
        assert "default via fd00:1::1" in cluster.kindling("node", "network", worker.name).stdout


@pytest.mark.consumes_cluster
@pytest.mark.timeout(2 * upgrades.TIMEOUT_SECONDS)
def test_both_families_work_after_a_new_lease_a_new_gateway_and_an_upgrade(cluster):
    change_lease(cluster, cluster.node("node2"))
    change_ipv6_gateway(cluster)
    image = cluster.image.successor()
    with upgrades.upgraded_to(cluster, image):
        upgrades.upgrade(cluster, image.update, "--yes")
    for family in (4, 6):
        check_service(cluster, family)
    cluster.wait_until_healthy()
    assert_no_difference(cluster)
