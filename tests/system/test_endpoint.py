"""The endpoint of a cluster whose only control plane node owns the VIP."""

from commands import eventually
from findings import follow, metric, reported
from workloads import pod_spec, workload

ENDPOINT_PORT = 8443


def test_only_control_plane_node_reports_that_it_owns_the_vip(cluster):
    node = cluster.control_planes[0]
    assert metric(node, "kindling_vip_owner") == 1
    assert cluster.kindling.json("node", "status", node.name)["nodes"][0]["result"]["owns_vip"]


def test_pod_that_takes_the_endpoint_down_is_named(cluster, kubectl):
    node = cluster.control_planes[0]
    ports = {"ports": [{"containerPort": 8443, "hostPort": ENDPOINT_PORT}]}
    kubectl.apply(workload("DaemonSet", "ingress", pod_spec(container=ports, tolerations=[{"operator": "Exists"}])))
    eventually(lambda: kubectl("get", "--raw=/readyz", "--request-timeout=10s", exit=1))
    finding = reported(cluster.kindling, ("port-claimed", node.name))
    assert "the endpoint is not responding" in finding["what"]
    follow(cluster, finding, "kubectl")
    cluster.wait_until_healthy()
