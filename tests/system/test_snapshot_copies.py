"""A node copies its snapshots to a mounted directory."""

from pathlib import PurePath

import pytest
from checks import assert_restored
from commands import assert_matches
from snapshots import refusal, take_snapshot

BACKUP = "/var/mnt/backup"


@pytest.mark.topology("single", settings={"snapshots": {"keep": 2, "folder": BACKUP}})
@pytest.mark.consumes_cluster
def test_only_whole_copies_are_kept_and_one_is_restored(cluster):
    node = cluster.control_planes[0]
    cluster.kubectl("create", "configmap", "known-to-the-copy")
    node.run("mkdir", "-p", BACKUP)
    assert "is on the same file system as /var" in refusal(node, "snapshot", "now")

    node.run("mount", "-t", "tmpfs", "-o", "size=64K", "backup", BACKUP)
    node.run("systemctl", "start", "kindling-snapshot", exit=1)
    assert node.run("find", BACKUP, "-type", "f").stdout == ""
    node.run("mount", "-o", "remount,size=100M", BACKUP)
    node.run("systemctl", "start", "kindling-snapshot")
    assert_matches(node.run("find", BACKUP).stdout, f"/{node.name}/[^/]+/record.json$")

    for _ in range(2):
        newest = PurePath(take_snapshot(node)).name
    # The periodic copy and the two newest are kept.
    assert node.run("find", BACKUP, "-name", "etcd.db", "-printf", "%m ").stdout.split() == ["600"] * 3
    cluster.kubectl("create", "configmap", "later-than-the-copy")
    node.run("kindling", "restore", "--yes", node.run("find", BACKUP, "-name", newest).stdout.strip())
    assert_restored(cluster, "known-to-the-copy", "later-than-the-copy")
