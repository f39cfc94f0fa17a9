"""Minor upgrades that meet power cuts, lost coordinators, full disks and long pauses."""

import base64
import json
import os
import re
import shutil
import time
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from itertools import groupby

import etcd
import pytest
import upgrades
from checks import assert_etcd_version, assert_nodes_ready, assert_pod_network, assert_restored, assert_working, cordoned
from commands import ROOT, assert_matches, eventually, retry, run, sampled, started
from credentials import kubeconfig_data
from dates import DAY_SECONDS
from disturbances import FAKE_CLOCK, frozen, set_clock_offset
from scenarios import KEEP_TOKENS, assert_nothing_is_staged
from snapshots import snapshots_of
from upgrades import PREVIOUS, lease, nodes_in_state, numbers, tasks, upgrade, upgraded_to, watch
from workloads import is_ready
from workstation import BINARY

pytestmark = [pytest.mark.consumes_cluster, pytest.mark.timeout(3 * upgrades.TIMEOUT_SECONDS)]


def upgrade_with_power_cuts(cluster, image):
    """The power is cut in every step, at times that SEED= selects."""
    progress, cuts = cluster.work / "upgrade.log", cluster.work / "cuts.log"
    cutter = [ROOT / "tests/lib/cutter", os.environ.get("SEED", "1"), BINARY, cluster.state, f"kindling-{cluster.id}", progress]
    with upgraded_to(cluster, image), progress.open("w") as output, cuts.open("w") as cut_output:
        with (
            started(*cutter, stdout=cut_output) as cutting,
            cluster.kindling.started("upgrade", image.update, "--yes", stdout=output) as command,
        ):
            assert command.wait() == 0, progress.read_text()
            assert cutting.poll() is None, cuts.read_text()
    print(cuts.read_text())
    assert_matches(cuts.read_text(), ": systemd-sysupda$")


def assert_has_restarted_after_the_restore(worker):
    restored = worker.cluster.kubectl.json("get", "configmap", "kindling-restored", "--namespace=kube-system")["data"]["etcdCluster"]
    assert worker.run("cat", "/var/lib/kindling/restore-seen").stdout.strip() == restored
    # The unit is that of the command's operation, or of the upgrade agent if it was first.
    worker.run("journalctl", "--grep", "restored from a snapshot: restarting the kubelet")


@pytest.mark.topology("stacked", kubernetes=PREVIOUS, settings=KEEP_TOKENS)
def test_power_is_cut_in_every_step_and_the_earlier_snapshot_restores_on_both_versions(cluster):
    previous, image = cluster.image, cluster.image.successor()
    first, worker = cluster.control_planes[0], cluster.workers[0]
    upgrade_with_power_cuts(cluster, image)
    snapshot = snapshots_of(first, previous.kubernetes)[-1]
    shutil.copy(first.path(snapshot) / "etcd.db", cluster.directory / "before.db")

    for version, lost in ((image, "written-afterwards"), (previous, "written-by-the-new-version")):
        cluster.kubectl("create", "configmap", lost)
        if version == previous:
            cluster.power("off", cluster.nodes)
            cluster.power("new-disk", cluster.nodes)
            cluster.image = previous
            cluster.kindling.set({"kubernetes": previous.kubernetes})
            cluster.up()
        cluster.kindling("restore", "before.db", "--yes")
        assert_restored(cluster, "written-before", lost)
        assert upgrades.rollout(cluster)["state"] == "aborted"
        retry(lambda: assert_has_restarted_after_the_restore(worker), 200)
        retry(lambda version=version: upgrades.assert_control_plane_version(cluster, version.kubernetes))
        retry(lambda version=version: upgrades.assert_all_run(cluster, version))
        assert_working(cluster)


@pytest.mark.topology("external-etcd-small", kubernetes=PREVIOUS)
def test_external_etcd_is_upgraded_through_power_cuts_and_a_member_falls_back(cluster):
    previous, image, last = cluster.image, cluster.image.successor(), cluster.etcd_members[-1]
    upgrade_with_power_cuts(cluster, image)
    for member in cluster.etcd_members:
        # After a power cut, a member may have returned to its first version for a while.
        ran = [version for version, _ in groupby(re.findall('"etcd-version":"([^"]*)"', upgrades.journal(member, "etcd")))][-3:]
        assert len(ran) == 3 and ran == sorted(set(ran), key=numbers)

    last.run("kindling-slot", "back", previous.version)
    last.power("off")
    last.power("on")
    eventually(lambda: upgrades.running_image(last) == previous.version)
    retry(lambda: assert_etcd_version(cluster))
    retry(lambda: etcd.request(last, "/health"), 60)
    upgrade(cluster, image.update, "--yes")
    upgrades.assert_all_run(cluster, image)
    assert_working(cluster)


def set_back_the_agents_clock(node):
    """Only the agent's clock can be set, and it must trust the API server at that time."""
    set_clock_offset(node, f"-{2 * DAY_SECONDS - 90}")
    sign = "LD_PRELOAD=/var/lib/clock/libfaketime.so FAKETIME=-3d "
    sign += "openssl x509 -in apiserver.crt -CA ca.crt -CAkey ca.key -days 365 -out older.crt"
    node.run("sh", "-ec", f"cd /etc/kubernetes/pki; {sign}; mv older.crt apiserver.crt")
    is_older = 'openssl s_client -connect localhost:6443 </dev/null | openssl x509 -noout -checkend 31400000 | grep "will expire"'
    eventually(lambda: node.run("sh", "-c", is_older), 90)
    upgrades.override_upgrade_unit(node, f"Environment={FAKE_CLOCK}")


@pytest.mark.topology("single-two-workers", kubernetes=PREVIOUS)
def test_upgrade_continues_after_a_pause_that_outlasts_the_coordinators_certificate(cluster):
    image, system = cluster.image.successor(), cluster.kubectl.in_namespace("kube-system")

    def ready_dns_pods():
        return sum(is_ready(pod) and "deletionTimestamp" not in pod["metadata"] for pod in system.items("pods", "-l", "k8s-app=kube-dns"))

    with upgraded_to(cluster, image), cluster.kindling.started("upgrade", image.update, "--workers", 2, "--yes") as command:
        first = upgrades.pause_after_first_control_plane_node(cluster)
        eventually(lambda: not tasks(cluster), 900)
        set_back_the_agents_clock(first)
        eventually(lambda: lease(cluster)[1] < datetime.now(UTC) - timedelta(days=1), 80)
        set_clock_offset(first, "+0")
        system("delete", "secrets", "--field-selector=type=bootstrap.kubernetes.io/token")
        eventually(lambda: "Unauthorized" in upgrades.journal(first), 150)
        first.run("systemctl", "start", "kindling-snapshot", "kindling-certs")
        assert_pod_network(cluster)
        assert not tasks(cluster)

        eventually(lambda: cluster.kindling("rollout", "resume"), 60)
        command.read_until("master1: running kubeadm")
        command.read_until(r"node\d: draining")
        with sampled(ready_dns_pods, 0.5) as samples:
            command.finish()
        assert samples and all(samples)


@contextmanager
def partitioned(node):
    rules = "iptables --wait -t raw $0 PREROUTING ! -i lo -j DROP; iptables --wait -t raw $0 OUTPUT ! -o lo -j DROP"
    node.run("sh", "-ec", rules, "-I")
    yield
    node.run("sh", "-ec", rules, "-D")


@contextmanager
def powered_off(node):
    node.power("off")
    yield
    node.power("on")


@contextmanager
def small_var(nodes, size):
    """The nodes share the host's file system, so the upgrade agent gets a /var of its own."""
    for node in nodes:
        upgrades.override_upgrade_unit(node, f"TemporaryFileSystem=/var:size={size}", "BindPaths=/var/lib /var/log")
    yield
    for node in nodes:
        upgrades.override_upgrade_unit(node)


def check_refusals(cluster, image):
    directory, first = cluster.work / "other-version", cluster.control_planes[0]
    directory.mkdir()
    for step, reason in ((2, "skips-minor-version"), (-1, "downgrade")):
        (directory / "SHA256SUMS").write_text(f"0  kindling_1.{numbers(PREVIOUS)[1] + step}.0-1.efi\n")
        upgrade(cluster, directory, "--yes", "--json", prints=f'"reason":"{reason}"', exit=78)
    upgrade(cluster, image.update, "--sums", "00", "--yes", prints="the SHA-256 of SHA256SUMS is", exit=78)
    assert "no rollout found" in cluster.kindling("rollout", "status", exit=78).output
    with small_var([first], "1G"):
        full = "stopped: master1: not enough disk space: /var has .* MiB free but needs .* for the image"
        upgrade(cluster, image.update, "--yes", prints=full, exit=1)
        assert_nothing_is_staged(first)
        cluster.kubectl("get", "--raw=/readyz")
    assert "kindling rollout resume SOURCE" in cluster.kindling("rollout", "resume", exit=78).output


def lose_coordinators(cluster):
    for fault in (frozen, partitioned, powered_off):
        holder = cluster.node(eventually(lambda: lease(cluster), 180)[0])
        with fault(holder):
            time.sleep(60)
            eventually(lambda holder=holder: lease(cluster)[0] != holder.name, 180)
        retry(lambda holder=holder: holder.kubectl("get", "--raw=/readyz"), 300)


def stay_half_upgraded(cluster):
    first = upgrades.pause_after_first_control_plane_node(cluster)
    eventually(lambda: not tasks(cluster), 900)
    assert "skipped: an upgrade is in progress" in cluster.control_planes[-1].run("kindling", "certs", "renew", "--force").output
    assert_pod_network(cluster)
    time.sleep(30)
    assert not tasks(cluster) and nodes_in_state(cluster, "upgraded", "waiting-for-kubeadm") == {first.name}


def add_worker_of_the_new_version(cluster, image):
    """`kindling up` has one image for all nodes: the new one while this disk is made. Later boots find it in a slot."""
    cluster.kindling.set({"kubernetes": image.kubernetes, "nodes.node2": NODE2})
    # With --node, the seed would get the version that the cluster still has.
    cluster.kindling("render")
    worker, file = cluster.node("node2"), cluster.state / "state.json"
    original = file.read_text()
    state = json.loads(original)
    state["plan"]["image"] = str(image.directory / "tree")
    file.write_text(json.dumps(state))
    worker.power("new-disk")
    file.write_text(original)
    shutil.copy(next(image.update.glob("*.root.raw")), worker.directory / f"boot/roots/kindling_{image.version}.root.raw")
    worker.wait_for_console("will join after all control plane nodes are upgraded", 300)


def run_out_of_space_for_backups(cluster):
    first = cluster.control_planes[0]
    with small_var(cluster.control_planes, "64K"):
        assert cluster.kindling.json("rollout", "resume")["state"] == "running"
        watch(cluster, r"stopped: master\d: not enough disk space: /var has .* for kubeadm's backups", exit=1)
        limited = ["systemd-run", "--pipe", "-p", "TemporaryFileSystem=/var:size=64K", "-p", "BindPaths=/var/lib"]
        assert_matches(first.run(*limited, "kindling", "snapshot", "now", exit=None).output, "MiB free but needs .* for a snapshot")
        assert snapshots_of(first, PREVIOUS)
        retry(lambda: cluster.kubectl("get", "--raw=/readyz"), 10)


@contextmanager
def resumed(cluster, image):
    """A node whose reboot task has failed downloads the image again, and the command serves it."""
    with cluster.kindling.started("rollout", "resume", image.update):
        eventually(lambda: upgrades.rollout(cluster)["state"] == "running", 180)
        yield


def signed(cluster, node, task):
    """The coordinator removes an edited task that still has its original signature."""
    kubeconfig, key = (cluster.seeds / "admin.conf").read_text(), cluster.work / "admin.key"
    key.write_text(kubeconfig_data(kubeconfig, "client-key"))
    baseline = task.get("baseline") and [task["baseline"].get(name) for name in ("image", "daemon_sets", "network")]
    fields = [node.name, *(task.get(name) for name in ("plan", "attempt", "task", "since", "cordoned_before")), baseline]
    text = "kindling order 1\nassignment\n" + json.dumps(fields, separators=(",", ":"))
    value = run("openssl", "dgst", "-sha256", "-hex", "-sign", key, input=text).stdout.split()[-1]
    certificate = "".join(kubeconfig_data(kubeconfig, "client-certificate").split("-----")[2].split())
    return task | {"signature": {"certificates": [certificate], "value": base64.b64encode(bytes.fromhex(value)).decode()}}


def lose_a_node_in_its_reboot(cluster, image):
    failed = tasks(cluster).items()
    with resumed(cluster, image):
        ((name, task),) = eventually(lambda: [it for it in tasks(cluster).items() if it[1]["task"] == "boot" and it not in failed], 2400)
    node = cluster.node(name)
    with powered_off(node):
        eventually(lambda: lease(cluster)[0] != name, 180)
        time.sleep(30)
        assert tasks(cluster) == {name: task}
        backdated = json.dumps(signed(cluster, node, task | {"since": task["since"] - 7200}))
        retry(lambda: cluster.kubectl("annotate", "--overwrite", "node", name, f"kindling/turn={backdated}"), 10)
        watch(cluster, f"stopped: {name}: timed out after 120 minutes", exit=1)
    retry(lambda: node.kubectl("get", "--raw=/readyz"), 300)


def cut_all_power_during_kubeadm(cluster):
    """kubeadm has moved a manifest away, and not yet the new one into its place."""
    (node,) = eventually(lambda: [node for node in cluster.control_planes if node.path("/var/lib/kindling/upgrading").exists()], 900)
    cluster.power("off", cluster.nodes)
    node.path("/etc/kubernetes/manifests/kube-apiserver.yaml").unlink()
    cluster.power("on", cluster.nodes)
    retry(lambda: cluster.kubectl("get", "--raw=/readyz"), 600)


def breaks_a_rule(cluster):
    """Two nodes have a task, or a worker's kubelet is newer than an API server."""
    nodes = cluster.kubectl.items("nodes")
    kubelets = {node["status"]["nodeInfo"]["kubeletVersion"] for node in nodes if node["metadata"]["name"].startswith("node")}
    servers = cluster.kubectl.items("pods", "--namespace=kube-system", "--selector=component=kube-apiserver")
    has_old_server = any(pod["spec"]["containers"][0]["image"].endswith(PREVIOUS) for pod in servers)
    return sum("kindling/turn" in node["metadata"]["annotations"] for node in nodes) > 1 or (has_old_server and kubelets != {PREVIOUS})


NODE2 = {"role": "worker", "address": "10.0.0.105/24"}


@pytest.mark.topology("stacked", kubernetes=PREVIOUS, settings=KEEP_TOKENS | {"nodes.node2": NODE2})
def test_one_upgrade_meets_one_fault_after_another(cluster):
    image = cluster.image.successor()
    cluster.node("node2").power("off")
    cluster.kubectl("delete", "node", "node2")
    cluster.kindling.set({"nodes.node2": None})
    check_refusals(cluster, image)
    cluster.kubectl("cordon", "node1")
    cluster.node("node1").run("sh", "-ec", upgrades.failing_kubelet())

    with upgraded_to(cluster, image), sampled(lambda: breaks_a_rule(cluster), 3) as samples:
        with cluster.kindling.started("rollout", "resume", image.update) as command:
            # Until then, the Lease is that of the stopped attempt.
            command.read_until("master1: downloading the image")
            lose_coordinators(cluster)
            stay_half_upgraded(cluster)
        add_worker_of_the_new_version(cluster, image)
        run_out_of_space_for_backups(cluster)
        lose_a_node_in_its_reboot(cluster, image)
        with resumed(cluster, image):
            cut_all_power_during_kubeadm(cluster)
            watch(cluster, "stopped: node1: this node did not become Ready in three boots", exit=1)

        retry(lambda: assert_nodes_ready(cluster))
        upgrade(cluster, "rollback", "--yes", prints="kindling restore", exit=78)
        assert "node1 must download the image" in cluster.kindling("rollout", "resume", exit=78).output
        upgrades.resume(cluster, image)
        assert cordoned(cluster) == {"node1"}
        cluster.kubectl("uncordon", "node1")
    assert False in samples and True not in samples
