"""Restores, rolling reboots and configuration changes on a cluster with external etcd."""

from datetime import UTC, datetime, timedelta

import pytest
import scenarios
from changes import assert_api_servers_serve, assert_no_difference, boot_ids, temporarily
from checks import cordoned, vip_owner
from commands import assert_matches, eventually, retry

pytestmark = pytest.mark.topology("external-etcd-small")


def wait_for_rollout_status(cluster, *patterns):
    retry(lambda: assert_matches(cluster.kindling("rollout", "status", exit=None).stdout, *patterns), 300)


def test_interrupted_restore_is_repeated(cluster):
    scenarios.restore_with_interruptions(cluster)


def test_reboot_waits_for_its_window_excludes_other_rollouts_and_is_aborted(cluster):
    kindling, before = cluster.kindling, boot_ids(cluster)
    window = "-".join(f"{datetime.now(UTC) + timedelta(hours=hours):%H}:00" for hours in (3, 4))
    with kindling.started("reboot", "--all", "--yes", "--window", window) as reboot:
        wait_for_rollout_status(cluster, "^rolling reboot", "next maintenance window")
        with temporarily(cluster, {"snapshots.every_hours": 5}):
            assert_matches(kindling("apply", "--yes", exit=78).output, "rolling reboot .* is already in progress")
        kindling("rollout", "abort")
        reboot.finish(exit=1)
    assert boot_ids(cluster) == before


def test_reboot_is_paused_and_resumed(cluster):
    kindling, before = cluster.kindling, boot_ids(cluster)
    with kindling.started("reboot", "--all", "--yes") as reboot:
        reboot.read_until(": rebooting")
        eventually(lambda: kindling("rollout", "pause"), 180)
        wait_for_rollout_status(cluster, ": paused", ": done", f"{cluster.workers[0].name}: waiting$")
        kindling("rollout", "resume")
        reboot.finish()
    after = boot_ids(cluster)
    assert all(after[node.name] != before[node.name] for node in cluster.nodes)
    assert cordoned(cluster) == set()


def test_services_are_reconfigured(cluster):
    scenarios.change_services(cluster)


@pytest.mark.consumes_cluster
def test_vip_moves_to_another_address(cluster):
    kindling, vip = cluster.kindling, "10.0.0.20"
    kindling.set({"endpoint.vip": vip})
    kindling("apply", "--yes", exit=78)
    for node in cluster.vip_candidates + cluster.nodes:
        kindling("apply", "--direct", node.name, "--yes", "--force")
    assert "kubeconfig does not use the cluster file's VIP" in kindling("status", exit=1).output
    kindling("render")
    assert f"server: https://{vip}:" in (cluster.seeds / "admin.conf").read_text()
    # kubeadm's ConfigMap follows in a rollout.
    kindling("apply", "--yes")
    assert_no_difference(cluster)
    assert_api_servers_serve(cluster, vip)
    retry(lambda: vip_owner(cluster), 10)
    cluster.wait_until_healthy()
