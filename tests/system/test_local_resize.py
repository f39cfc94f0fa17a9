"""`kindling up` adds a node to a running local cluster, and drops it after its removal."""

import shutil
import tomllib

from cluster import Node

# The worker is listed first and has a subnet of its own, so it shifts the other nodes' positions and needs a new bridge.
SUBNET = '[[network.subnets]]\ncidr = "10.0.1.0/24"\ngateway = "10.0.1.1"\n'
WORKER = 'w2 = { role = "worker", address = "10.0.1.22/24", disks = [{ serial = "data1", mount = "/var/mnt/data", size_gb = 1 }] }\n'


def power_ons(nodes):
    return [(node.directory / "power-on.json").read_text() for node in nodes]


def node_names(cluster):
    return {node["metadata"]["name"] for node in cluster.kubectl.items("nodes")}


def test_cluster_grows_and_shrinks_and_the_data_disk_stays(cluster):
    kindling, worker = cluster.kindling, Node(cluster, "w2", "worker", "10.0.1.22")
    others, original, seed = cluster.nodes, kindling.cluster_file.read_text(), cluster.directory / "seeds/w2"
    before = power_ons(others)

    def refusal():
        return kindling("up", "--image", cluster.image.directory, exit=1).stderr

    kindling.edit("[nodes]\n", f"{SUBNET}\n[nodes]\n{WORKER}")
    assert "has not been created yet" in kindling("power", "on", "w2", exit=1).stderr
    assert "`kindling apply`" in refusal()
    kindling("apply", "--yes")
    token = tomllib.loads((seed / "role.toml").read_text())["token"][:6]
    cluster.kubectl("delete", "secret", f"bootstrap-token-{token}", "--namespace=kube-system")
    assert "has expired or has been deleted" in refusal()
    kindling("apply", "--yes")
    cluster.up()
    assert "w2" in node_names(cluster)
    kindling("status")

    worker.run("touch", "/var/mnt/data/file", "/var/file")
    worker.power("off")
    kindling("render", "--node", "w2")
    worker.power("new-disk")
    cluster.up()
    worker.run("test", "-e", "/var/mnt/data/file", "-a", "!", "-e", "/var/file")

    kindling.edit(WORKER, "")
    assert "w2 is running" in refusal()
    kindling.edit("[nodes]\n", f"[nodes]\n{WORKER}")
    for _ in range(2):
        kindling("node", "remove", "w2", "--yes")
    kindling.cluster_file.write_text(original)
    shutil.rmtree(seed)
    cluster.up()
    kindling("apply", "--yes")
    assert "w2" not in node_names(cluster)
    assert power_ons(others) == before
    assert (worker.directory / "data-data1/file").exists() and not (worker.directory / "var").exists()
    shutil.rmtree(worker.directory)
