"""etcd stays below its quota during a key rotation, and the manual's remedies repair a full etcd."""

import base64
import json
import os
import threading
from datetime import UTC, datetime, timedelta

from commands import eventually

MIB = 1 << 20
QUOTA = 96 * MIB
SECRET_BYTES = MIB // 4
WATCH_TIMEOUT_SECONDS = 180


def quota_table(quota):
    return f'[etcd_args]\nquota-backend-bytes = "{quota}"'


def database(cluster):
    return cluster.kindling.json("etcd", "status", exit=None)["nodes"][0]["result"]["status"]


def create_secrets(kubectl, label, count, **options):
    def secret():
        metadata = {"generateName": f"{label}-", "labels": {"kind": label}}
        data = {"a": base64.b64encode(os.urandom(SECRET_BYTES)).decode()}
        return {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data}

    secrets = {"apiVersion": "v1", "kind": "List", "items": [secret() for _ in range(count)]}
    return kubectl("create", "--filename=-", "--validate=false", input=json.dumps(secrets), **options)


def overflow(kubectl):
    assert "database space exceeded" in create_secrets(kubectl, "excess", QUOTA // 2 // SECRET_BYTES, exit=1).output


def rotate_key(cluster, kubectl):
    create_secrets(kubectl, "data", (QUOTA * 2 // 3 - database(cluster)["bytes_in_use"]) // SECRET_BYTES)
    before = database(cluster)
    secrets = kubectl.items("secrets")
    cluster.kindling("secrets", "rotate-encryption-key")
    output = cluster.kindling("apply", "--yes").output
    assert "compacting etcd" in output
    after = database(cluster)
    assert before["bytes"] > QUOTA * 0.6 and after["bytes"] < QUOTA * 0.8 and not after["alarms"]
    assert "NOSPACE" not in cluster.kindling("node", "logs", cluster.control_planes[0].name, "--container", "etcd", "--lines", 10000).stdout
    for old, new in zip(secrets, kubectl.items("secrets"), strict=True):
        assert new["data"] == old["data"] and new["metadata"]["resourceVersion"] != old["metadata"]["resourceVersion"]


def refuse_a_quota_below_the_size(cluster):
    cluster.kindling.append(quota_table(MIB))
    for flags in ([], ["--direct", cluster.control_planes[0].name, "--force"]):
        assert "could reject all writes" in cluster.kindling("apply", "--yes", *flags, exit=78).output


def repair_by_deleting(cluster, kubectl):
    overflow(kubectl)
    for command in (["etcd", "alarm"], ["node", "status"]):
        assert "kindling etcd defrag" in cluster.kindling(*command, exit=1).output
    kubectl("delete", "secrets", "--selector=kind=excess", "--wait=false")
    cluster.kindling("etcd", "defrag")
    create_secrets(kubectl, "data", 1)


def repair_by_raising_the_quota(cluster, kubectl):
    start = datetime.now(UTC) + timedelta(hours=6)
    window = f"{start:%H}:00-{start:%H}:30"
    with cluster.kindling.started("reboot", cluster.workers[0].name, "--window", window, "--yes") as rollout:
        timer = threading.Timer(WATCH_TIMEOUT_SECONDS, rollout.kill)
        timer.start()
        try:
            assert any("started the" in line for line in rollout.stdout)
            overflow(kubectl)
            assert any("etcd has reached its quota" in line for line in rollout.stdout)
        finally:
            timer.cancel()
    assert "kindling etcd defrag" in cluster.kindling("rollout", "abort", exit=1).output
    node = cluster.control_planes[0].name
    assert f"kindling apply --direct {node}" in cluster.kindling("etcd", "defrag", exit=1).output

    # The default quota is larger.
    cluster.kindling.edit(quota_table(QUOTA), "")
    cluster.kindling("apply", "--direct", node, "--force", "--yes")
    cluster.kindling("etcd", "defrag")
    create_secrets(kubectl, "data", 1)
    cluster.kindling("rollout", "abort")
    eventually(lambda: cluster.kindling.json("rollout", "status", exit=None)["state"] == "aborted", 300)
    cluster.kindling("apply", "--yes")


def test_etcd_with_a_small_quota(cluster, kubectl):
    """The steps share one test, because each change of the quota restarts etcd."""
    cluster.kindling("etcd", "defrag")
    refuse_a_quota_below_the_size(cluster)
    cluster.kindling.edit(quota_table(MIB), quota_table(QUOTA))
    cluster.kindling("apply", "--yes")
    rotate_key(cluster, kubectl)
    repair_by_deleting(cluster, kubectl)
    repair_by_raising_the_quota(cluster, kubectl)
