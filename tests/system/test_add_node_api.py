"""A cluster whose secrets file has version 1 gets the node API."""

import shutil

import manual
import pytest
import scenarios
from checks import assert_working
from commands import ROOT, eventually


@pytest.mark.topology("single", settings={"security": None})
def test_manual_adds_the_node_api(unstarted):
    cluster, kindling = unstarted, unstarted.kindling
    kindling.secrets_file.write_text((ROOT / "agent/tests/data/released/121c2fb/secrets.toml").read_text())
    kindling("secrets", "renew")
    shutil.rmtree(cluster.seeds)
    kindling("render")
    cluster.up()
    scenarios.check_bootstrap(cluster)

    manual.follow(cluster, "../CHANGELOG", "Enable the node API")
    for node in cluster.nodes:
        node.power("off")
        node.attach_seed()
        node.power("on")
        eventually(lambda node=node: kindling("node", "status", node.name), 300)
    scenarios.check_node_reports(cluster)
    assert_working(cluster)
