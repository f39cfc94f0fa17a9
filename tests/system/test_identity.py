"""Rotates all keys, as docs/key-rotation.md describes."""

import time
from dataclasses import replace

import pytest
from changes import api_clients, assert_no_difference
from checks import assert_working
from commands import FAILURE, assert_matches, eventually, retry
from credentials import REFUSED, Credentials, bearer, kubeconfig_data, response, stored_token
from manual import follow

pytestmark = pytest.mark.timeout(3600)


def assert_rotated(cluster, previous):
    previous.assert_all(REFUSED)
    eventually(
        lambda: response(cluster, f"https://{cluster.control_planes[0].address}:6443/api", *bearer(stored_token(cluster))) == "200", 30
    )
    # A joining node gets only the new CA.
    published = cluster.kubectl.json("get", "configmap", "cluster-info", "--namespace=kube-public")["data"]["kubeconfig"]
    assert len({kubeconfig_data(text, "certificate-authority") for text in (published, (cluster.seeds / "admin.conf").read_text())}) == 1
    assert_working(cluster)
    cluster.wait_until_healthy()
    assert_no_difference(cluster)


def rotate(cluster):
    """Returns the previous credentials."""
    kindling = cluster.kindling
    kindling("operator", "add", "on-call", "--role", "admin")
    kindling("snapshot", "fetch", "before-rotation.db")
    previous = Credentials(cluster)
    planned = [
        "^restart Deployment kube-system/coredns",
        "replace the token in the Secret default/robot",
        "new files for the operator on-call",
    ]
    assert_matches(follow(cluster, "key-rotation", "Rotate", 0), *planned)
    assert kindling.secrets_file.read_text() == previous.secrets_file.read_text()
    with api_clients(cluster, max_lost=3):
        follow(cluster, "key-rotation", "Rotate", 1)
    assert_rotated(cluster, previous)
    replace(cluster.kubectl, kubeconfig=cluster.directory / "operators/on-call.conf")("get", "secret", "robot")
    kindling("node", "status", "--credential", "operators/on-call.pem")
    kindling("secrets", "rotate-identity", "--secrets", previous.secrets_file, "--yes", exit=FAILURE)
    assert "rotation" in kindling("rollout", "history").stdout
    return previous


def assert_refused_without(cluster, node):
    def refusal():
        output = cluster.kindling("secrets", "rotate-identity", "--yes", exit=FAILURE).output
        assert_matches(output, f"power the node on, or replace it: .*--node {node.name}")
        return output

    before = cluster.kindling.secrets_file.read_text()
    assert "--skip" not in retry(refusal, 60)
    assert cluster.kindling.secrets_file.read_text() == before


@pytest.mark.topology("stacked")
def test_previous_credentials_are_refused_also_after_a_restore_and_a_reboot(cluster):
    previous, second = rotate(cluster), cluster.control_planes[1]
    cluster.kindling("restore", "before-rotation.db", "--yes")
    logs = ["logs", "--namespace=kube-system", "--selector=k8s-app in (kube-dns, kube-proxy)", "--tail=-1"]
    eventually(lambda: "unknown authority" not in cluster.kubectl(*logs).stdout, 30)
    second.power("off")
    assert_refused_without(cluster, second)
    second.power("on")
    cluster.wait_until_healthy()
    retry(lambda: previous.assert_all(REFUSED), 10)
    assert_working(cluster)


@pytest.mark.topology("stacked")
@pytest.mark.consumes_cluster
def test_node_loses_power_while_it_replaces_its_certificates_and_a_new_worker_joins(cluster):
    previous = Credentials(cluster)
    with api_clients(cluster, max_lost=1000, every="100ms"), cluster.kindling.started("secrets", "rotate-identity", "--yes") as rotation:
        rotation.read_until("^phase sign")
        node = cluster.node(rotation.read_until(r"(master\d): applying")[1])
        key = node.path("/etc/kubernetes/pki/ca.key")
        eventually(lambda: key.read_text().splitlines()[2] not in previous.secrets_file.read_text(), 60)
        node.power("off")
        time.sleep(10)
        node.power("on")
        rotation.finish()
    assert_rotated(cluster, previous)
    cluster.kindling.set({"nodes.node2": {"role": "worker", "address": "10.0.0.105/24"}})
    cluster.kindling("apply", "--yes")
    cluster.up()
    assert_working(cluster)


@pytest.mark.topology("external-etcd-balanced")
def test_keys_of_external_etcd_and_load_balancers_are_rotated(cluster):
    rotate(cluster)
