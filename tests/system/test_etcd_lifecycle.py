"""The nodes of a cluster with external etcd lose power and disks, and boot with another cluster's seeds."""

from dataclasses import replace

import pytest
import scenarios
from checks import assert_members, assert_pod_network, assert_streams, assert_working
from commands import eventually, retry
from registry import boot_with_registry
from workstation import read_toml, set_keys

pytestmark = [pytest.mark.topology("external-etcd", settings=scenarios.KEEP_TOKENS, boot=boot_with_registry), pytest.mark.timeout(1800)]


def test_bootstrap(cluster):
    scenarios.check_bootstrap(cluster)


def test_cold_start(cluster):
    scenarios.start_cold(cluster)


def replace_disk(node):
    node.power("off")
    node.power("new-disk")
    node.cluster.up()
    assert_working(node.cluster)


def test_etcd_node_loses_its_disk(cluster):
    replace_disk(cluster.etcd_members[1])


def test_etcd_node_is_reset_and_rejoins(cluster):
    node = cluster.etcd_members[-1]
    node.run("kindling", "reset", "--dry-run", "--yes")
    node.run("kindling", "snapshot", "now", "--dry-run")
    retry(lambda: assert_members(cluster), 30)
    node.run("kindling", "reset", "--yes")
    retry(lambda: assert_members(cluster, without=node), 30)
    replace_disk(node)


def keys_and_certificates(nodes):
    files = [file for node in nodes for pattern in ("**/pki/**/*", "kindling/ca.crt") for file in node.path("/etc/").glob(pattern)]
    return {file: file.read_bytes() for file in files if file.is_file()}


def boot_with_seeds(nodes, seeds):
    for node in nodes:
        node.attach_seed(seeds)
    nodes[0].cluster.power("off", nodes)
    nodes[0].cluster.power("on", nodes)


@pytest.mark.consumes_cluster
def test_nodes_refuse_another_clusters_seeds_and_the_lost_secrets_are_recovered(cluster):
    kindling, member = cluster.kindling, cluster.etcd_members[0]
    targets = [cluster.control_planes[0], cluster.workers[0], member]
    assert_pod_network(cluster)
    passwords = read_toml(kindling.secrets_file)["registries"]
    kindling.secrets_file.unlink()
    assert "from a backup" in kindling("render", exit=78).output
    kindling("new", cluster.work / "other")
    # This directory has no link to the local cluster, so it needs the gateway's route to the endpoint.
    other = replace(kindling, directory=cluster.work / "other", network=cluster.gateway_network)
    other.cluster_file.write_text(kindling.cluster_file.read_text())
    set_keys(other.secrets_file, {"registries": passwords})
    assert "belongs to another cluster" in kindling("render", "--secrets", other.secrets_file, exit=78).output
    assert "does not belong to this cluster" in other("render", exit=78).output
    other("render", "--new-cluster")

    before = keys_and_certificates(targets)
    boot_with_seeds(targets, other.directory / "seeds")
    for node in targets:
        node.wait_for_console("preflight: FAILED: the seed belongs to another cluster")
    eventually(lambda: targets[0].kubectl("get", "--raw=/readyz"), 180)
    retry(lambda: assert_members(cluster), 60)
    for node in targets[:2]:
        retry(lambda node=node: assert_streams(node))
    eventually(lambda: member.run("kindling", "snapshot", "now"), 10)
    assert before and keys_and_certificates(targets) == before

    kindling("secrets", "recover")
    kindling("render")
    # An etcd node's seed has no token, so it is the very seed that cloud-init has applied before.
    boot_with_seeds(targets, cluster.seeds)
    for node in cluster.nodes:
        eventually(lambda node=node: node.run("kindling", "status", "--wait=120"), 240)
    eventually(lambda: cluster.kubectl_at(cluster.endpoint)("get", "--raw=/readyz"), 60)
