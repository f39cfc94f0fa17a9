"""Two of three etcd members are lost, and the third is restored from a snapshot with the commands on the node."""

import json
import re
from pathlib import PurePath

import bucket
import etcd
import pytest
import scenarios
from checks import (
    assert_members,
    assert_nodes_ready,
    assert_pod_network,
    assert_restored,
    assert_second_run_changes_nothing,
    assert_working,
    web_pod,
)
from commands import eventually, retry
from snapshots import refusal, snapshots_of, take_snapshot

FETCHED = "/var/lib/fetched.db"
STACKED, EXTERNAL = (
    pytest.mark.topology(name, settings=scenarios.KEEP_TOKENS, boot=bucket.boot_with_bucket) for name in ("stacked", "external-etcd")
)

pytestmark = pytest.mark.timeout(1800)


def agent_runs(node):
    return json.loads(node.path("/var/lib/kindling/status.json").read_text())["runs"]


def assert_has_noticed_the_restore(node):
    restored = node.cluster.kubectl.json("--namespace=kube-system", "get", "configmap", "kindling-restored")
    assert node.run("cat", "/var/lib/kindling/restore-seen").stdout.strip() == restored["data"]["etcdCluster"]
    node.run("journalctl", "--unit=kindling-upgrade", "--grep=restored from a snapshot: restarting the kubelet")


def check_snapshots(cluster):
    first = cluster.etcd_members[0]
    snapshot = eventually(lambda: take_snapshot(first), 60)
    assert snapshot.startswith("/var/lib/kindling/snapshots/")
    (copy,) = bucket.contents(cluster).glob(f"*/{first.name}/{PurePath(snapshot).name}/etcd.db")
    assert copy.read_bytes() == first.path(f"{snapshot}/etcd.db").read_bytes()
    if first.role == "control-plane":
        # With only a kubeconfig, an administrator has each control plane node take one.
        distant = cluster.kindling.copied_to(cluster.work / "only-kubeconfig")
        for file in (distant.secrets_file, distant.directory / "seeds/admin.pem"):
            file.unlink()
        distant("snapshot", "now", "--kubeconfig", "seeds/admin.conf")
        listed = distant("snapshot", "list", "--kubeconfig", "seeds/admin.conf").stdout
        assert set(re.findall(r"(?m)^(\S+) +20\d\d-", listed)) == {node.name for node in cluster.control_planes}


@pytest.mark.parametrize("etcd_layout", [pytest.param("stacked", marks=STACKED), pytest.param("external", marks=EXTERNAL)])
def test_survivor_is_restored_and_a_member_with_its_old_disk_stays_out(cluster, etcd_layout):
    first, *lost = cluster.etcd_members
    assert_pod_network(cluster)
    cluster.kubectl("create", "configmap", "known-to-the-snapshot")
    check_snapshots(cluster)
    cluster.kindling("snapshot", "fetch", "fetched.db")
    snapshot = (cluster.directory / "fetched.db").read_bytes()
    first.path(FETCHED).write_bytes(snapshot)
    cluster.kubectl("create", "configmap", "later-than-the-snapshot")
    cluster.kubectl("delete", "pod", web_pod(cluster.workers[0]), "--wait=false")
    assert "of the old cluster is still running on" in refusal(first, "restore", "--yes", FETCHED)

    runs = agent_runs(first)
    cluster.power("off", cluster.etcd_members)
    first.power("on")
    eventually(lambda: agent_runs(first) > runs)
    # One changed byte in a key leaves the structure of the database valid.
    first.path(f"{FETCHED}.damaged").write_bytes(snapshot.replace(b"known-to-the-snapshot", b"known-to-the-snapshoT"))
    assert "its checksum is missing or wrong" in refusal(first, "restore", "--dry-run", f"{FETCHED}.damaged")
    first.run("kindling", "restore", "--yes", FETCHED)
    assert_restored(cluster, "known-to-the-snapshot", "later-than-the-snapshot")

    lost[0].power("on")
    lost[0].wait_for_console("this node has stale etcd data")
    assert not etcd.is_running(lost[0])
    lost[0].power("off")
    cluster.power("new-disk", lost)
    assert_working(cluster)
    for node in set(cluster.kubernetes_nodes) - set(cluster.etcd_members):
        retry(lambda node=node: assert_has_noticed_the_restore(node), 200)
    assert_second_run_changes_nothing(cluster.nodes)


@STACKED
@pytest.mark.parametrize("survivor", [1, 2])
def test_another_member_is_the_survivor_and_keeps_the_nodes_version(cluster, survivor):
    kubectl, version = cluster.kubectl.in_namespace("kube-system"), cluster.image.kubernetes
    lost = cluster.etcd_members
    node = lost.pop(survivor)
    # The snapshot looks like one of another patch version, for which no node has an image.
    objects = kubectl("get", "configmap/kubeadm-config", "daemonset/kube-proxy", "--output=yaml").stdout
    kubectl("replace", "--filename=-", input=re.sub(r" *resourceVersion:.*\n", "", objects.replace(version, other_patch(version))))
    cluster.kubectl("create", "configmap", f"before-{survivor}")
    eventually(lambda: take_snapshot(node))
    cluster.kubectl("create", "configmap", f"after-{survivor}")

    cluster.power("off", lost)
    node.run("kindling", "restore", "--yes", snapshots_of(node)[-1])
    cluster.power("new-disk", lost)
    retry(lambda: assert_nodes_ready(cluster), 600)
    retry(lambda: assert_members(cluster))
    assert_restored(cluster, f"before-{survivor}", f"after-{survivor}")
    assert f"kubernetesVersion: {version}\n" in kubectl.json("get", "configmap", "kubeadm-config")["data"]["ClusterConfiguration"]
    assert kubectl.json("get", "daemonset", "kube-proxy")["spec"]["template"]["spec"]["containers"][0]["image"].endswith(f":{version}")
    assert_working(cluster)


def other_patch(version):
    minor, _, patch = version.rpartition(".")
    return f"{minor}.{abs(int(patch) - 1)}"
