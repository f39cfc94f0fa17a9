"""Nodes lose power and disks, leave and join."""

import json
import re
import shutil
from datetime import UTC, datetime

import pytest
import scenarios
from checks import (
    assert_members,
    assert_pod_network,
    assert_second_run_changes_nothing,
    assert_service_reaches_another_node,
    assert_working,
)
from commands import FAILURE, eventually, retry
from registry import boot_with_registry
from workstation import read_toml, set_keys

pytestmark = [pytest.mark.topology("lecture", settings=scenarios.KEEP_TOKENS, boot=boot_with_registry), pytest.mark.timeout(1800)]


def test_bootstrap(cluster):
    scenarios.check_bootstrap_with_registry(cluster)


def test_cold_start(cluster):
    scenarios.start_cold(cluster)


def test_first_control_plane_node_loses_its_disk(cluster):
    first = cluster.control_planes[0]
    assert_pod_network(cluster)
    first.power("off")
    # Kubernetes moves that node's pods only after five minutes, so cluster DNS must already run elsewhere.
    retry(lambda: assert_service_reaches_another_node(cluster.workers[0]), 150)
    first.power("new-disk")
    cluster.up()
    first.wait_for_console("joining the existing cluster", 0)
    scenarios.check_bootstrap(cluster)


def test_certificates_are_renewed(cluster):
    scenarios.renew_certificates(cluster)


def test_control_plane_node_is_reset_and_rejoins(cluster):
    last = cluster.control_planes[-1]
    scenarios.reset_control_plane_node(last)
    last.power("new-disk")
    scenarios.check_bootstrap(cluster)


def agent_runs_and_proxies(nodes):
    runs = [json.loads(node.run("kindling", "status", "--json").stdout)["runs"] for node in nodes]
    return runs, [node.run("pidof", "haproxy").stdout for node in nodes if node.role == "load-balancer"]


def is_a_server(cluster, name):
    """Returns whether each load balancer has an API server of this name that passes its checks."""
    login = f'user = "kindling:{read_toml(cluster.kindling.secrets_file)["stats"]["password"]}"'
    urls = [f"http://{node.address}:8888/metrics" for node in cluster.with_role("load-balancer")]
    metrics = [cluster.curl("--fail", "--config", "-", url, input=login).stdout for url in urls]
    assert all("haproxy_server_status{" in text for text in metrics)
    return [bool(re.search(rf'(?m)^haproxy_server_status{{.*server="{name}",state="UP"}} 1$', text)) for text in metrics]


@pytest.mark.consumes_cluster
def test_nodes_join_after_the_first_token_has_expired(cluster):
    kindling, others = cluster.kindling, cluster.nodes
    before = agent_runs_and_proxies(others)
    kindling.set({"nodes.node2": {"role": "worker", "address": "10.0.0.105/24"}})
    kindling("render", "--node", "node2")
    cluster.up("--prepare")
    cluster.kubectl("--namespace=kube-system", "delete", "secrets", "--field-selector=type=bootstrap.kubernetes.io/token")
    set_keys(kindling.secrets_file, {"token.made": datetime(2020, 1, 1, tzinfo=UTC)})
    worker = cluster.node("node2")
    worker.power("on")
    worker.wait_for_console("rejected bootstrap token")
    worker.power("off")

    # This copy has no link to the local cluster, and so no way to create a token.
    distant = kindling.copied_to(cluster.work / "distant")
    shutil.rmtree(distant.directory / ".kindling")
    refusal = distant("render", "--node", "node2", exit=FAILURE)
    assert "expired at 2020" in refusal.stderr

    kindling.set({"nodes.master4": {"role": "control-plane", "address": "10.0.0.109/24"}})
    kindling("render", "--node", "node2", "--kubeconfig", cluster.state / "admin.conf")
    kindling("render", "--node", "master4")
    # An earlier patch release of kubeadm did not create this binding.
    cluster.kubectl("delete", "clusterrolebinding", "kubeadm:apiserver-kubelet-client", "--ignore-not-found")
    cluster.up("--prepare")
    added = [cluster.node("master4"), worker]
    cluster.power("new-disk", added)
    assert_working(cluster)
    eventually(lambda: all(is_a_server(cluster, "master4")), 30)
    assert agent_runs_and_proxies(others) == before
    assert_second_run_changes_nothing(added)

    added[0].run("kindling", "reset", "--yes")
    retry(lambda: assert_members(cluster, without=added[0]), 30)
    eventually(lambda: not any(is_a_server(cluster, "master4")), 30)
    assert agent_runs_and_proxies(others) == before
