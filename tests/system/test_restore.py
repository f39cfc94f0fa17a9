"""Restores and `node prune` keep the last copy of etcd's data."""

import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from commands import eventually

DATABASE = "/var/lib/etcd/member/snap/db"
ROTATED_AUDIT_LOG = "/var/log/kubernetes/audit/audit-2027-01-01T00-00-00.000.log"
ROTATED_CONTAINER_LOG = "/var/log/pods/0.log.20270101-000000"
UPLOADS = "/var/lib/kindling/uploads"


def snapshots(cluster, node, replaced):
    (listed,) = cluster.kindling.json("snapshot", "list", "--node", node.name)
    return [snapshot["name"] for snapshot in listed["snapshots"] if snapshot["name"].endswith("-replaced") == replaced]


def exists(node, path):
    return node.run("test", "-e", path, exit=None).returncode == 0


def config_maps(kubectl):
    return {item["metadata"]["name"] for item in kubectl.items("configmaps")} - {"kube-root-ca.crt"}


def test_interrupted_and_repeated_restore_keeps_the_original_data(cluster, kubectl, tmp_path):
    node, file = cluster.control_planes[0], tmp_path / "a.db"
    earlier = snapshots(cluster, node, replaced=True)
    cluster.kindling("snapshot", "fetch", file)
    kubectl("create", "configmap", "precious")

    with cluster.kindling.started("restore", file, "--yes") as restore:
        assert any("stopping etcd" in line for line in restore.stdout)
        restore.send_signal(signal.SIGINT)
    eventually(lambda: cluster.kindling.json("node", "operations", node.name)["nodes"][0]["result"] == [], 600)
    (original,) = set(snapshots(cluster, node, replaced=True)) - set(earlier)
    repeated = cluster.kindling("restore", file, "--yes").output
    assert f"{node.name}:{original}" in repeated and "were not checked" not in repeated
    assert config_maps(kubectl) == set()
    cluster.kindling("status")
    assert f"{node.name}:{original}" in cluster.kindling("restore", "--undo", "--dry-run").output

    cluster.kindling("snapshot", "now")
    cluster.kindling("node", "prune", node.name, "--snapshots", "--yes")
    cluster.kindling("restore", f"{node.name}:{original}", "--yes")
    assert config_maps(kubectl) == {"precious"}
    assert len(snapshots(cluster, node, replaced=True)) == len(earlier) + 3


def test_damaged_database_is_kept_and_does_not_block_a_restore(cluster):
    node = cluster.control_planes[0]
    earlier = snapshots(cluster, node, replaced=True)
    cluster.kindling("snapshot", "now")
    node.run("sh", "-c", "kill -STOP $(pidof etcd)")
    # Only the two meta pages stay intact.
    node.run("dd", "if=/dev/urandom", f"of={DATABASE}", "bs=4096", "seek=2", "count=8192", "conv=notrunc")
    node.run("sh", "-c", "kill -KILL $(pidof etcd)")

    output = cluster.kindling("restore", f"{node.name}:latest", "--yes").output
    (damaged,) = set(snapshots(cluster, node, replaced=True)) - set(earlier)
    assert f"{node.name}:{damaged}, but it cannot be restored" in output
    assert exists(node, f"/var/lib/kindling/replaced/{damaged}/wal")
    assert f"{damaged} is damaged" in cluster.kindling("restore", "--undo", "--dry-run", exit=1).output


def test_prune_without_a_flag_keeps_backups_and_audit_logs(cluster):
    node = cluster.control_planes[0]
    for _ in range(2):
        cluster.kindling("snapshot", "now")
    abandoned_upload = f"{UPLOADS}/0123456789abcdef/etcd.db"
    for path in (ROTATED_AUDIT_LOG, ROTATED_CONTAINER_LOG, abandoned_upload):
        node.run("install", "-D", "-m", "600", "/dev/null", path)
    taken, replaced = (snapshots(cluster, node, replaced=it) for it in (False, True))

    cluster.kindling("node", "prune", node.name, "--yes")
    assert set(snapshots(cluster, node, replaced=False)) >= set(taken) and snapshots(cluster, node, replaced=True) == replaced
    assert [exists(node, path) for path in (ROTATED_AUDIT_LOG, ROTATED_CONTAINER_LOG, abandoned_upload)] == [True, False, False]

    cluster.kindling("node", "prune", node.name, "--logs", "--snapshots", "--replaced", "--yes")
    assert taken[-2] not in snapshots(cluster, node, replaced=False) and snapshots(cluster, node, replaced=True) == []
    assert not exists(node, ROTATED_AUDIT_LOG)


def test_concurrent_verifications_keep_each_others_upload(cluster, tmp_path):
    file = tmp_path / "a.db"
    cluster.kindling("snapshot", "fetch", file)
    with ThreadPoolExecutor() as pool:
        results = pool.map(lambda _: cluster.kindling.json("snapshot", "verify", file), range(3))
        assert [result["checked_on"] for result in results] == [cluster.control_planes[0].name] * 3
    assert cluster.control_planes[0].run("ls", UPLOADS).stdout == ""


@pytest.mark.topology("external-etcd-small")
def test_every_external_etcd_member_keeps_the_replaced_data(cluster, kubectl):
    members = [node for node in cluster.nodes if node.role == "etcd"]
    cluster.kindling("snapshot", "now")
    kubectl("create", "configmap", "precious")

    cluster.kindling("restore", f"{members[0].name}:latest", "--yes")
    assert config_maps(kubectl) == set()
    cluster.kindling("status")
    cluster.kindling("restore", "--undo", "--yes")
    assert config_maps(kubectl) == {"precious"}

    for member in members:
        original, _ = snapshots(cluster, member, replaced=True)
        cluster.kindling("snapshot", "verify", f"{member.name}:{original}")
