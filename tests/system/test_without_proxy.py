"""Three control plane nodes whose VIP leads directly to an API server."""

import pytest
import scenarios

pytestmark = pytest.mark.topology("stacked", settings={"endpoint.proxy": None})


def test_certificates_are_renewed_while_a_client_writes(cluster):
    scenarios.renew_certificates(cluster)


@pytest.mark.consumes_cluster
def test_control_plane_node_is_replaced_by_another(cluster):
    old = cluster.control_planes[-1]
    scenarios.reset_control_plane_node(old)
    cluster.kindling.set({f"nodes.{old.name}": None, "nodes.master4": {"role": "control-plane", "address": "10.0.0.109/24"}})
    cluster.kindling("render", "--node", "master4")
    cluster.up()
    scenarios.check_bootstrap(cluster)
