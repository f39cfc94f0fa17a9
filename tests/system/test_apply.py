"""`kindling apply` on three control plane nodes: refusals, each class of change, reverts, drift and `--direct`."""

import re

import pytest
from changes import api_clients, apply, assert_api_servers_serve, assert_flag, assert_no_difference, kubelet_configuration, temporarily
from checks import cordoned
from commands import FAILURE, assert_matches, eventually, retry, run

pytestmark = [pytest.mark.topology("stacked"), pytest.mark.timeout(1800)]


def assert_dns_server(node, address):
    assert f"nameserver {address}" in node.run("cat", "/run/systemd/resolve/resolv.conf").stdout.splitlines()


def attach_old_seed(node):
    """The new instance ID stands for any other seed that was rendered before the change."""
    meta_data = node.cluster.seeds / node.name / "meta-data"
    meta_data.write_text(meta_data.read_text().replace('instance-id: "', 'instance-id: "old-'))
    node.attach_seed()


@pytest.mark.parametrize(
    ("settings", "exit", "patterns"),
    [
        ({"pods": "10.200.0.0/16"}, 78, ['not possible +pods: "10.244.0.0/16" -> "10.200.0.0/16"', "create a new cluster"]),
        ({"flannel.backend": "host-gw"}, 78, ["not possible +flannel.backend", "edit configmap kube-flannel-cfg"]),
        ({"nodes.node1": None}, 0, ["^node1: missing from the cluster file"]),
        ({"nodes.master3": None}, 78, ["master3 is still part of the cluster"]),
    ],
    ids=["pod-cidr", "flannel-backend", "missing-worker", "missing-control-plane-node"],
)
def test_change_is_not_applied(cluster, settings, exit, patterns):
    with temporarily(cluster, settings):
        assert_matches(cluster.kindling("apply", "--yes", exit=exit).output, *patterns)
    assert_no_difference(cluster)


def test_one_rollout_applies_a_change_of_each_class_and_an_old_seed_does_not_undo_it(cluster):
    worker = cluster.workers[0]
    keys = {"labels": {"tier": "a"}, "kubelet": {"maxPods": 77}, "cards": [{"mac": "52:54:00:00:00:99"}]}
    settings = {f"nodes.{worker.name}.{key}": value for key, value in keys.items()}
    settings |= {"cert_sans": ["api.example.org"], "api_server_args.max-requests-inflight": "800"}
    # The change reboots the worker, and cloud-init then writes the previous role file again.
    attach_old_seed(worker)
    with api_clients(cluster, max_lost=3):
        apply(cluster, settings, "reload +cert_sans", "restart +api_server_args", "drain +node.kubelet.maxPods", "reboot +cards")

    assert_flag(cluster, "kube-apiserver", "--max-requests-inflight=800")
    assert_api_servers_serve(cluster, "api.example.org")
    assert kubelet_configuration(worker)["maxPods"] == 77
    assert cluster.kubectl.names("nodes", "--selector=tier=a") == {worker.name} and cordoned(cluster) == set()
    assert "ignoring the seed's settings" in cluster.kindling("node", "logs", worker.name, "--unit", "kindling").stdout


def test_node_that_is_cut_off_reverts_the_change(cluster):
    kindling, worker, mac = cluster.kindling, cluster.workers[0], "52:54:00:00:00:77"
    # The node's address moves to a NIC without a cable.
    run("ip", "-netns", worker.network, "link", "add", "spare", "address", mac, "type", "veth", "peer", "name", "unplugged")
    with temporarily(cluster, {f"nodes.{worker.name}.mac": mac}):
        output = kindling("apply", "--yes", "--health-timeout", "1m", exit=1).output
    assert_matches(output, f"^stopped: {worker.name}: the gateway 10.0.0.2 is unreachable.*previous configuration")
    assert cordoned(cluster) == set()

    with temporarily(cluster, {"network.gateway": "10.0.0.250"}):
        output = kindling("apply", "--yes", "--direct", worker.name, "--health-timeout", "20s", exit=1).output
    assert "the gateway 10.0.0.250 is unreachable: it does not respond" in output
    # The corrected file closes the stopped rollout.
    kindling("apply", "--yes")
    kindling("status", "--watch", "5m")
    assert_no_difference(cluster)


def test_node_that_loses_power_before_its_change_is_confirmed_reverts_it(cluster):
    kindling = cluster.kindling
    kindling.set({"kubelet.containerLogMaxSize": "20Mi"})
    with kindling.started("apply", "--yes") as rollout:
        node = cluster.node(rollout.read_until(r"(master\d): waiting for the health")[1])
        node.power("off")
        node.power("on")
        assert_matches(rollout.finish(exit=1), f"^stopped: {node.name}: the node rebooted or lost power")
    eventually(lambda: kubelet_configuration(node)["containerLogMaxSize"] == "10Mi", 30)
    kindling("rollout", "resume")
    kindling("rollout", "watch")
    assert_no_difference(cluster)


def test_manual_edits_show_as_drift_and_are_corrected(cluster):
    worker, first = cluster.workers[0], cluster.control_planes[0]
    worker.run("sh", "-c", 'echo "10.9.9.9 manual" >>/etc/hosts; echo "registryBurst: 3" >>/var/lib/kubelet/config.yaml')
    first.run("sed", "-i", r's/^\( *\)- "\?kube-scheduler"\?$/&\n\1- --v=2/', "/etc/kubernetes/manifests/kube-scheduler.yaml")
    status = eventually(lambda: cluster.kindling("status")).output
    assert_matches(status, "/etc/hosts: differs", "config.yaml: differs in registryBurst", "kube-scheduler.yaml: differs in --v$")
    apply(cluster, {}, f"^{worker.name}: restart")


def test_rescue_seed_overrides_an_applied_change_once(cluster):
    kindling, worker = cluster.kindling, cluster.workers[0]
    apply(cluster, {"network.dns": ["10.0.0.53"]}, "network.dns")
    kindling.set({"network.dns": ["10.0.0.54"]})
    kindling("render", "--node", worker.name, "--rescue")
    worker.attach_seed()
    worker.power("off")
    worker.power("on")
    retry(lambda: assert_dns_server(worker, "10.0.0.54"), 180)
    kindling("status", "--watch", "5m")

    apply(cluster, {"network.dns": ["10.0.0.55"]}, r'\["10.0.0.54"\] -> \["10.0.0.55"\]')
    attach_old_seed(worker)
    kindling("reboot", worker.name, "--yes")
    assert_dns_server(worker, "10.0.0.55")
    assert_no_difference(cluster)


def test_direct_change_reaches_a_node_while_the_control_plane_is_off(cluster):
    kindling, worker, first = cluster.kindling, cluster.workers[0], cluster.control_planes[0]
    cluster.power("off", cluster.control_planes)
    kindling.set({"network.dns": ["10.0.0.56"]})
    refusal = kindling("apply", "--yes", exit=FAILURE)
    assert "--direct NODE" in refusal.output
    kindling("apply", "--direct", worker.name, "--yes")
    assert_dns_server(worker, "10.0.0.56")
    kindling("apply", "--direct", worker.name, "--dry-run")

    # This node's agent waits for the cluster.
    first.power("on")
    eventually(lambda: kindling("apply", "--direct", first.name, "--dry-run", exit=5))
    kindling("apply", "--direct", first.name, "--yes")
    cluster.power("on", cluster.control_planes)
    kindling("status", "--watch", "10m")
    kindling("apply", "--yes")
    assert_no_difference(cluster)


def test_flag_that_crashes_the_api_server_is_reverted_on_the_first_node(cluster):
    with temporarily(cluster, {"api_server_args.event-ttl": "soon"}):
        output = cluster.kindling("apply", "--yes", exit=1).output
    assert_matches(output, r"^stopped: master\d: kube-apiserver is not running; last error: .*event-ttl.*previous configuration")
    assert len(re.findall(r"\] master\d: failed", output)) == 1
    assert_api_servers_serve(cluster, "kubernetes")
    assert_matches(cluster.kindling("apply", "--yes").output, "^aborted")
    assert_no_difference(cluster)
