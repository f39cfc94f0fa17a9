"""A planned shutdown, a long time without power and VM snapshots, as docs/maintenance.md describes."""

import shutil

import manual
import pytest
from checks import assert_working, cordoned
from commands import FAILURE, ROOT, assert_matches, eventually, retry, run
from dates import DAY_SECONDS, redate, redate_nodes
from scenarios import power_on_in_reverse

SLOW_POD = ROOT / "tests/lib/slow-to-stop.yaml"

pytestmark = pytest.mark.topology("stacked")


def shut_down(cluster):
    manual.follow(cluster, "maintenance", "Shut down the whole cluster")
    eventually(lambda: not any(node.is_on() for node in cluster.nodes))
    cluster.power("off", cluster.nodes)


def snapshots(cluster, *selection):
    return sorted(snapshot["name"] for node in cluster.kindling.json("snapshot", "list", *selection) for snapshot in node["snapshots"])


def test_planned_shutdown_ignores_a_budget_and_gives_a_pod_its_grace_period(cluster):
    kubectl, log = cluster.kubectl.in_namespace("slow"), cluster.workers[0].path("/var/mnt/shutdown/log")
    eventually(lambda: kubectl("apply", "--filename", SLOW_POD), 30)
    kubectl("wait", "pod/slow", "--for=condition=Ready", "--timeout=120s")
    refusal = cluster.kindling("node", "shutdown", "--role", "control-plane", "--dry-run", exit=FAILURE)
    assert "pass --all" in refusal.output
    before = snapshots(cluster)

    shut_down(cluster)
    # The pod could resolve a name 35 s after SIGTERM.
    assert log.read_text().split() == ["started", "hook", "stopping", "resolved"]
    power_on_in_reverse(cluster)
    assert_working(cluster)
    assert cordoned(cluster) == set()
    eventually(lambda: log.read_text().count("started") == 2)
    assert len(snapshots(cluster)) > len(before)
    kubectl("delete", "--filename", SLOW_POD, "--grace-period=1")


def test_cluster_returns_after_400_days_with_one_command(cluster):
    worker, kindling = cluster.workers[0], cluster.kindling
    shut_down(cluster)
    redate_nodes(cluster.nodes, -400)
    redate(cluster, "leaves", -400 * DAY_SECONDS, kindling.secrets_file, cluster.seeds / "admin.conf", cluster.state / "admin.conf")
    cluster.power("on", cluster.nodes)
    remedy = f"(?s)expired on.*kindling node renew-certs {worker.name}"
    retry(lambda: assert_matches(kindling("node", "status", worker.name, exit=None).output, remedy))
    manual.follow(cluster, "certificates-and-secrets", "Recover from invalid certificates")
    assert_working(cluster)
    assert cordoned(cluster) == set()


def test_boot_repairs_certificates_from_the_future(cluster):
    nodes = cluster.control_planes
    cluster.power("off", nodes)
    redate_nodes(nodes, 30)
    cluster.power("on", nodes)
    nodes[0].wait_for_console("is not valid before .*: renewing the certificates locally")
    cluster.wait_until_healthy()
    assert_working(cluster)


def test_status_names_the_remedy_for_a_node_that_is_reverted_to_a_vm_snapshot(cluster):
    kindling, copy = cluster.kindling, cluster.work / "etcd-in-snapshot"
    node = next(cluster.node(it["name"]) for it in kindling.json("etcd", "status")["nodes"] if not it["result"]["status"]["is_leader"])
    data = node.path("/var/lib/etcd")
    node.power("off")
    run("cp", "--archive", data, copy)
    node.power("on")
    eventually(lambda: kindling("node", "status", node.name), 300)
    cluster.kubectl("create", "configmap", "after-the-vm-snapshot")

    node.power("off")
    shutil.rmtree(data)
    copy.rename(data)
    node.power("on")
    retry(lambda: assert_matches(kindling("status", exit=1).output, f"remedy: run .kindling node rejoin {node.name}"), 180)
    kindling("node", "rejoin", node.name, "--yes")
    eventually(lambda: node.kubectl("get", "configmap", "after-the-vm-snapshot"), 30)
    assert_working(cluster)


def test_prune_keeps_the_newest_snapshot_and_its_dry_run_keeps_all(cluster):
    kindling, name = cluster.kindling, cluster.control_planes[0].name
    for _ in range(3):
        kindling("snapshot", "now", "--node", name)
    before = snapshots(cluster, "--node", name)
    assert "would remove the snapshot /var/lib/kindling/snapshots/" in kindling("node", "prune", name, "--snapshots", "--dry-run").output
    assert len(before) >= 3 and snapshots(cluster, "--node", name) == before
    kindling("node", "prune", name, "--snapshots", "--yes")
    assert snapshots(cluster, "--node", name) == before[-1:]
