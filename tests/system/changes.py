"""Applies changes of the cluster file, and observes their effects."""

import json
import math
from contextlib import contextmanager

from commands import assert_matches, eventually, script_output, started


def assert_no_difference(cluster):
    cluster.kindling("apply", "--dry-run")


def apply(cluster, settings, *patterns):
    """Sets these keys, checks that a dry run shows each pattern, and applies the file until no difference is left."""
    cluster.kindling.set(settings)
    assert_matches(cluster.kindling("apply", "--dry-run", exit=5).output, *patterns)
    cluster.kindling("apply", "--yes", timeout=2400)
    assert_no_difference(cluster)


@contextmanager
def temporarily(cluster, settings):
    """Sets these keys in the cluster file, and restores the file afterwards."""
    original = cluster.kindling.cluster_file.read_text()
    cluster.kindling.set(settings)
    yield
    cluster.kindling.cluster_file.write_text(original)


def boot_ids(cluster, nodes=()):
    reports = cluster.kindling.json("node", "status", *(node.name for node in nodes))["nodes"]
    return {report["name"]: report["result"]["boot_id"] for report in reports}


def kubelet_configuration(node):
    # The API server cannot verify a kubelet while its certificate is replaced.
    response = eventually(lambda: node.cluster.kubectl("get", f"--raw=/api/v1/nodes/{node.name}/proxy/configz", timeout=30), 60)
    return json.loads(response.stdout)["kubeletconfig"]


def process_file(node, program, name):
    """Returns the arguments or the variables of a running process, from its `cmdline` or `environ`."""
    return node.run("sh", "-ec", f"pid=$(pidof {program}); cat /proc/$pid/{name}").stdout.split("\0")


def assert_flag(cluster, program, flag):
    for node in cluster.control_planes:
        assert flag in process_file(node, program, "cmdline")


def assert_api_servers_serve(cluster, name):
    for node in cluster.control_planes:
        node.kubectl(f"--tls-server-name={name}", "get", "--raw=/readyz")


@contextmanager
def api_clients(cluster, max_lost=math.inf, every="20ms", node_port=()):
    """Reads and writes through the VIP meanwhile. No acknowledged write may be lost. Yields a dictionary that then has the figures."""
    program, figures = script_output("tests/kubernetes/client"), {}
    command = [*cluster.gateway, program, "-every", every, cluster.endpoint, cluster.seeds / "admin.conf", *node_port]
    with (cluster.work / "client.log").open("w") as errors, started(*command, stderr=errors) as client:
        yield figures
        client.terminate()
        figures |= json.loads(client.finish())
    print(json.dumps(figures))
    assert figures["writes"]["requests"] > 100 and figures["forgotten"] == []
    assert figures["reads"]["lost"] + figures["writes"]["lost"] <= max_lost
