"""A cluster with external etcd bootstraps, and keeps the JSON output of the last release."""

import json

import pytest
import scenarios
from commands import ROOT

pytestmark = pytest.mark.topology("external-etcd-small")


def test_cluster_bootstraps(cluster):
    scenarios.check_bootstrap(cluster)
    scenarios.check_node_reports(cluster)


def key_paths(value, path, node_names):
    """Yields the path of each key in a JSON document. A key that is a node's name becomes `*`."""
    if isinstance(value, list):
        for item in value:
            yield from key_paths(item, f"{path}[]", node_names)
    elif isinstance(value, dict):
        for key, item in value.items():
            yield (child := f"{path}.{'*' if key in node_names else key}")
            yield from key_paths(item, child, node_names)


def json_outputs(cluster):
    """Yields the name and the output of each command that needs a running cluster."""
    kindling, member = cluster.kindling, cluster.etcd_members[0]
    for node in cluster.nodes:
        status = node.run("kindling", "status", "--json").stdout
        (cluster.directory / f"{node.name}.json").write_text(status)
        yield "status", json.loads(status)
        yield "certs", json.loads(node.run("kindling", "certs", "--json").stdout)
    yield "report", kindling.json("report", *(f"{node.name}.json" for node in cluster.kubernetes_nodes), "--out", "report")
    yield "status-cluster", kindling.json("status")
    member.run("kindling", "snapshot", "now")
    yield "snapshot-list", json.loads(member.run("kindling", "snapshot", "list", "--json").stdout)
    yield "upgrade-plan", kindling.json("upgrade", scenarios.empty_update(cluster, cluster.image.kubernetes), "--dry-run")


def test_json_output_has_every_released_key(cluster):
    names = {node.name for node in cluster.nodes}
    found = {path for name, output in json_outputs(cluster) for path in key_paths(output, f"{name} ", names)}
    released = {line for file in ROOT.glob("agent/tests/data/released/*/live-keys.txt") for line in file.read_text().splitlines()}
    assert released and released - found == set()
