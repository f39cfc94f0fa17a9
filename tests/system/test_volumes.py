"""A node stays in the cluster while it has the only copy of a volume."""

import pytest
from commands import eventually
from workloads import is_ready, local_volume, writer

DIRECTORY = "/var/mnt/only-copy"
VOLUME = "only-copy"


def refusal(cluster, *arguments):
    [node] = cluster.kindling.json("node", *arguments, exit=1)["nodes"]
    assert "--abandon-volumes" in node["error"]["remedy"]
    return node["error"]["cause"]


def shut_down_with_a_remote_volume(cluster):
    """Only the control plane node is left. A ramfs stands in for a volume whose server runs in the cluster."""
    node = cluster.control_planes[0]
    staged, published = "/var/lib/kubelet/plugins/driver/globalmount", "/var/lib/kubelet/pods/stopped/volumes/driver/data"
    node.run("systemctl", "stop", "kubelet")
    node.run("mkdir", "-p", staged, published)
    node.run("mount", "-t", "ramfs", "remote", staged)
    node.run("mount", "--bind", staged, published)
    output = cluster.kindling("node", "shutdown", "--all", "--yes", exit=1).output
    assert "unmounting the workloads' volumes" in output and "may hang" not in output
    assert f"{node.name}: powering off" in output


@pytest.mark.consumes_cluster
def test_node_with_the_only_copy_of_a_volume_is_removed_only_with_the_flag(cluster, kubectl):
    worker = cluster.workers[0]
    worker.run("mkdir", "-p", DIRECTORY)
    kubectl.apply(*local_volume(VOLUME, worker.name, DIRECTORY), writer("db", VOLUME))
    eventually(lambda: is_ready(kubectl.json("get", "pod", "db")))

    bound = f"PersistentVolume {VOLUME} (claim {kubectl.namespace}/{VOLUME}, {DIRECTORY})"
    for command in ("remove", "reset"):
        for flag in ("--dry-run", "--yes"):
            assert bound in refusal(cluster, command, worker.name, flag)
    assert bound in refusal(cluster, "reset", worker.name, "--yes", "--force")
    assert bound in refusal(cluster, "remove", worker.name, "--yes", "--gone")
    assert not kubectl.json("get", "node", worker.name)["spec"].get("unschedulable")
    assert kubectl("exec", "db", "--", "cat", "/data/file").stdout == "precious\n"

    kubectl("delete", "pod/db", f"persistentvolumeclaim/{VOLUME}")
    eventually(lambda: kubectl.json("get", "persistentvolume", VOLUME)["status"]["phase"] == "Released")
    assert "released by claim" in refusal(cluster, "remove", worker.name, "--yes")

    output = cluster.kindling("node", "reset", worker.name, "--yes", "--abandon-volumes").output
    assert f"abandoning PersistentVolume {VOLUME}" in output
    assert worker.name not in [node["metadata"]["name"] for node in kubectl.items("nodes")]
    assert worker.run("cat", f"{DIRECTORY}/file").stdout == "precious\n"

    # The data is still on the disk that the next step deletes, although the Node no longer exists.
    worker.power("off")
    assert VOLUME in refusal(cluster, "remove", worker.name, "--yes", "--gone")
    kubectl("delete", "persistentvolume", VOLUME)
    assert "delete the VM" in cluster.kindling("node", "remove", worker.name, "--yes", "--gone").output

    shut_down_with_a_remote_volume(cluster)
