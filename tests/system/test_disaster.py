"""A grown cluster is restored from a snapshot that has a NOSPACE alarm, an old encryption key and other pod CIDRs."""

import json
import os
import shutil

import etcd
import pytest
from checks import assert_pod_network, assert_working
from commands import eventually
from secret_checks import create_secret, read_secret
from snapshots import refusal, take_snapshot

MIB = 2**20
ENCRYPTION_CONFIG = "/etc/kubernetes/pki/encryption.yaml"
SETTINGS = {
    "image_files": [ENCRYPTION_CONFIG],
    "security.encrypt_secrets": False,
    "api_server_args.encryption-provider-config": ENCRYPTION_CONFIG,
    "etcd_args.quota-backend-bytes": str(120 * MIB),
}
LATER_NODES = {
    "master2": {"role": "control-plane", "address": "10.0.0.102/24"},
    "master3": {"role": "control-plane", "address": "10.0.0.103/24"},
    "node2": {"role": "worker", "address": "10.0.0.105/24"},
}


def install_key(node, name):
    """Gives a node an encryption configuration with one key. An operator would add this file to the image."""
    provider = {"aescbc": {"keys": [{"name": name, "secret": etcd.encode(name.rjust(32).encode())}]}}
    resources = [{"resources": ["secrets"], "providers": [provider]}]
    file = node.path(ENCRYPTION_CONFIG)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources}))


def fill(member, mebibytes):
    """Overwrites one key until the database has grown by this much, or etcd refuses the write."""
    pair = {"key": etcd.encode(b"junk"), "value": etcd.encode(os.urandom(MIB))}
    for _ in range(mebibytes):
        if etcd.request(member, "/v3/kv/put", pair, exit=None).returncode:
            return


def assert_small_and_without_alarm(members):
    for status in map(etcd.status, members):
        assert int(status["dbSize"]) < 30 * MIB and "errors" not in status


def pod_cidr_in_use(node):
    cidr = node.cluster.kubectl.json("get", "node", node.name)["spec"].get("podCIDR")
    assert cidr and "cni0" in node.run("ip", "route", "show", cidr).stdout
    return cidr


def grow(cluster):
    for name, keys in LATER_NODES.items():
        cluster.kindling.set({f"nodes.{name}": keys})
        cluster.kindling("render", "--node", name)
        cluster.up("--prepare")
        install_key(cluster.node(name), "old")
        cluster.node(name).power("on")
        eventually(lambda name=name: cluster.kubectl("wait", f"node/{name}", "--for=condition=Ready", "--timeout=10s"), 400)


def check_leader_defragments_all_members(members):
    fill(members[0], 80)
    etcd.ask(members[0], "/v3/kv/compaction", {"revision": etcd.status(members[0])["header"]["revision"], "physical": True})
    eventually(lambda: all(int(status["dbSize"]) - int(status["dbSizeInUse"]) > 70 * MIB for status in map(etcd.status, members)), 30)
    (leader,) = (member for member in members if (status := etcd.status(member))["leader"] == status["header"]["member_id"])
    leader.run("systemctl", "start", "kindling-snapshot")
    assert_small_and_without_alarm(members)


@pytest.mark.topology("single", settings=SETTINGS)
@pytest.mark.timeout(1800)
def test_grown_cluster_is_restored_with_an_alarm_an_old_key_and_other_pod_cidrs(unstarted):
    cluster, first = unstarted, unstarted.control_planes[0]
    cluster.up("--prepare")
    install_key(first, "old")
    cluster.up()
    assert_working(cluster)
    create_secret(cluster.kubectl, "before", "kept")
    fill(first, 200)
    assert "NOSPACE" in str(etcd.status(first)["errors"])
    snapshot = take_snapshot(first)
    first.run("systemctl", "start", "kindling-snapshot")
    assert_small_and_without_alarm([first])

    grow(cluster)
    _, second, third = members = cluster.etcd_members
    late = cluster.node("node2")
    cidr = eventually(lambda: pod_cidr_in_use(late))
    check_leader_defragments_all_members(members)
    assert f"running on {second.address}, {third.address}" in refusal(first, "restore", "--dry-run", snapshot)

    eventually(lambda: late.run("test", "-s", "/var/lib/kindling/restore-seen"))
    cluster.power("off", members)
    install_key(first, "new")
    first.power("on")
    shutil.copy(first.path(f"{snapshot}/etcd.db"), first.path("/var/lib/bare.db"))
    eventually(lambda: first.run("systemctl", "is-active", "containerd"), 60)
    assert "does not have: aescbc/old" in refusal(first, "restore", "--dry-run", "/var/lib/bare.db")

    first.run("kindling", "restore", "--yes", snapshot)
    assert "errors" not in etcd.status(first)
    assert "old" not in first.path(ENCRYPTION_CONFIG).read_text()
    first.run("pkill", "-KILL", "kube-apiserver")
    assert eventually(lambda: read_secret(cluster.kubectl, "before"), 180) == "kept"
    assert eventually(lambda: pod_cidr_in_use(late), 400) != cidr
    cluster.kindling.set({f"nodes.{node.name}": None for node in (second, third)})
    assert_pod_network(cluster)
