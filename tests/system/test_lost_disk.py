"""Neither an early power cut nor a lost disk creates a second cluster."""

import pytest
import scenarios
from checks import assert_working, cluster_uid
from commands import eventually

FIRST_LOG = "/var/lib/etcd/member/wal/0000000000000000-0000000000000000.wal"
# The types of the records at the start of etcd's log: a checksum, the metadata and a snapshot.
HEADER_RECORDS = (4, 1, 5)


def blank_etcd(node):
    """Makes etcd's log end after its header, as it does for some tenths of a second of its first start."""
    with node.path(FIRST_LOG).open("r+b") as log:
        content, size, end = log.read(4096), log.seek(0, 2), 0
        # A record has its length in the lowest of eight bytes, and is padded to a multiple of eight.
        for kind in HEADER_RECORDS:
            assert content[end + 9] == kind
            end += 8 + -(-int.from_bytes(content[end : end + 4], "little") // 8) * 8
        log.truncate(end)
        log.truncate(size)
    for file in node.path("/var/lib/etcd/member/snap").iterdir():
        file.unlink()


def boot_with_a_power_cut(cluster):
    first = cluster.control_planes[0]
    with cluster.kindling.started(*cluster.up_command) as up:
        eventually(first.path(FIRST_LOG).exists, 240)
        up.terminate()
        up.wait(60)
    first.power("off")
    assert "] init: done" not in (first.directory / "console.log").read_text(errors="replace"), "the power cut came too late"
    blank_etcd(first)
    cluster.up()


pytestmark = pytest.mark.topology("stacked", settings=scenarios.KEEP_TOKENS, boot=boot_with_a_power_cut)


def test_bootstrap_survives_a_power_cut_before_etcd_has_recorded_anything(cluster):
    cluster.control_planes[0].wait_for_console("removed incomplete files: .*the etcd write-ahead log was empty", 0)
    scenarios.check_bootstrap(cluster)


def test_node_that_loses_its_disk_while_all_are_off_waits_for_the_others(cluster):
    first, uid = cluster.control_planes[0], cluster_uid(cluster)
    cluster.power("off", cluster.nodes)
    first.power("new-disk")
    first.wait_for_console("cannot determine whether a cluster already exists")
    cluster.up()
    assert_working(cluster)
    assert cluster_uid(cluster) == uid
    first.wait_for_console("a cluster already exists on .*, but its API server is not responding yet", 0)
