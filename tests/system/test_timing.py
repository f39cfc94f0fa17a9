"""Measures commands on real clusters for tools/bench, which prints the results. RUNS= repeats the short ones."""

import json
import os
import re
import shutil
import time
from collections import Counter

import etcd
import pytest
import upgrades
from changes import api_clients, assert_flag, assert_no_difference
from commands import ROOT, eventually, retry, run
from secret_checks import assert_stored_with, newest_key, secret_writer
from upgrades import PREVIOUS, upgraded_to
from workloads import config_map, is_ready, pod
from workstation import BINARY

pytestmark = [pytest.mark.consumes_cluster, pytest.mark.timeout(2 * upgrades.TIMEOUT_SECONDS)]

RUNS = int(os.environ.get("RUNS", "3"))
# The errors of an API server that restarts.
RESTART_ERRORS = "refused|connection reset|EOF|[Tt]ime|deadline|connection lost|GOAWAY|"
RESTART_ERRORS += "[Ff]orbidden|shutting down|unable to handle|leader changed"
COMMANDS = """version, kubeconfig, node status, node logs --unit kubelet, node dmesg, node services, node containers, node certs,
    node slots, node disk, node disk --usage, node network, node metrics, node operations, node prune node1 --yes, etcd members,
    etcd status, etcd defrag, snapshot now, snapshot list, snapshot fetch timed.db, snapshot verify timed.db,
    operator add timed --role viewer, node probe localhost, operator list, operator revoke timed, operator sync, secrets fetch,
    support, render --node node1, apply --dry-run, node restart kubelet node1, node renew-certs master1, reboot node1 --yes,
    rollout status, rollout history, secrets rotate-identity --yes"""
SERVICE_PORT = 30080


@pytest.fixture
def result(request):
    """Is saved as build/bench/TEST.json."""
    figures = {}
    yield figures
    (ROOT / "build/bench").mkdir(exist_ok=True)
    (ROOT / f"build/bench/{request.node.name}.json").write_text(json.dumps(figures))


def timed(cluster, *arguments):
    start = time.monotonic()
    cluster.kindling(*arguments, timeout=upgrades.TIMEOUT_SECONDS)
    return time.monotonic() - start


@pytest.mark.topology("health", addons="local-path")
def test_status(cluster, kubectl, result, tmp_path):
    # The simulator copies these pods with the worker.
    kubectl.apply(*(pod(f"application-{index}") for index in range(10)))
    eventually(lambda: all(is_ready(it) for it in kubectl.items("pods")), 300)
    result["real"] = [timed(cluster, "status", "--json") for _ in range(RUNS)]
    simulator = ROOT / os.environ.get("SIMULATOR", "target/release/examples/status_at_scale")
    result["simulated"] = json.loads(run(*cluster.gateway, simulator, BINARY, cluster.directory, tmp_path, RUNS, timeout=3600).stdout)


@pytest.mark.topology("stacked")
def test_flag(cluster, result):
    for value in range(600, 600 + RUNS):
        cluster.kindling.set({"api_server_args.max-requests-inflight": str(value)})
        result.setdefault("seconds", []).append(timed(cluster, "apply", "--yes"))
        assert_flag(cluster, "kube-apiserver", f"--max-requests-inflight={value}")
        assert_no_difference(cluster)


@pytest.mark.topology("stacked")
def test_commands(cluster, result):
    result |= {command: timed(cluster, *command.split()) for command in re.split(r",\s+", COMMANDS)}


@pytest.mark.topology("single")
def test_memory_of_the_node_api(cluster, result):
    for command in ("support", "snapshot fetch memory.db", "restore memory.db --dry-run"):
        cluster.kindling(*command.split())
    for node in cluster.nodes:
        status = node.run("sh", "-ec", "cat /proc/$(systemctl show --property MainPID --value kindling-api)/status").stdout
        result[node.name] = int(re.search(r"VmRSS:\s+(\d+) kB", status)[1]) * 1024 / 1e6


@pytest.mark.topology("stacked")
def test_day_two(cluster, result):
    image, seconds = cluster.image.successor(), result.setdefault("seconds", {"manifest": []})
    for value in map(str, range(RUNS)):
        cluster.kindling.set({"manifests": [{"name": "timed", "content": json.dumps(config_map("timed", value=value)), "mode": "sync"}]})
        seconds["manifest"].append(timed(cluster, "apply", "--yes"))
        assert cluster.kubectl.json("get", "configmap", "timed")["data"] == {"value": value}
        assert_no_difference(cluster)

    cluster.kindling("secrets", "rotate-encryption-key")
    with secret_writer(cluster, RESTART_ERRORS):
        seconds["key_rotation"] = [timed(cluster, "apply", "--yes")]
    assert_stored_with(cluster, newest_key(cluster))
    assert_no_difference(cluster)

    with upgraded_to(cluster, image, every="100ms") as result["upgrade_requests"]:
        seconds["image_upgrade"] = [timed(cluster, "upgrade", image.update, "--yes")]
    assert not any(re.search("importing |using the bundle", upgrades.journal(node)) for node in cluster.kubernetes_nodes)


def start_service(cluster):
    cluster.kubectl("apply", "--filename", ROOT / "tests/lib/service.yaml")
    cluster.kubectl("rollout", "status", "deployment/shop", "--timeout=150s")
    return {"every": "100ms", "node_port": [SERVICE_PORT]}


def fsyncs(cluster):
    """Returns how many fsyncs of all etcd members took at most each number of seconds."""
    counts = Counter()
    for member in cluster.etcd_members:
        for limit, count in re.findall(r'wal_fsync_duration_seconds_bucket\{le="(.*)"} (\d+)', etcd.request(member, "/metrics").stdout):
            counts[limit] += int(count)
    return counts


@pytest.mark.topology("lecture-two-workers", kubernetes=PREVIOUS)
def test_upgrade_by_kindling(cluster, result):
    image = cluster.image.successor()
    with upgraded_to(cluster, image, **start_service(cluster)) as figures:
        before = fsyncs(cluster)
        staging = timed(cluster, "upgrade", image.update, "--stage-only", "--yes")
        result["staging_fsyncs"] = {limit: count - before[limit] for limit, count in fsyncs(cluster).items()}
        upgrades.assert_has_no_control_plane_image(cluster.workers[0])
        result["staged_seconds"] = round(timed(cluster, "upgrade", image.version, "--yes"))
    result |= figures | {"seconds": round(staging) + result["staged_seconds"]}
    upgrades.assert_next_update_unpins(cluster)


# Does what installing the new packages and pulling the new images would do. The root file system is read-only, so the new
# binaries are mounted over the old ones. The images are pinned, because the kubelet deletes unused ones if the host's disk is nearly full.
INSTALL = """cd /var/lib/next
[ -e /etc/kubernetes/manifests/kube-apiserver.yaml ] || rm kube-apiserver* kube-controller* kube-scheduler* etcd-*
for archive in *.tar; do ctr --namespace k8s.io images import "$archive"; rm "$archive"; done
for image in $(ctr --namespace k8s.io images list --quiet); do
    ctr --namespace k8s.io images label "$image" io.cri-containerd.pinned=pinned >/dev/null
done
mount --bind kubeadm /usr/bin/kubeadm
"""


def upgrade_with_kubeadm(node, version, is_first):
    kubectl, subcommand = node.cluster.kubectl, ["apply", "--yes", version] if is_first else ["node"]

    def is_upgraded():
        item = kubectl.json("get", "node", node.name)
        return item["status"]["nodeInfo"]["kubeletVersion"] == version and is_ready(item)

    retry(lambda: node.run("kubeadm", "upgrade", *subcommand, "--ignore-preflight-errors=SystemVerification,Swap"), 300)
    retry(lambda: kubectl("drain", node.name, "--ignore-daemonsets", "--delete-emptydir-data"))
    node.run("sh", "-ec", "mount --bind /var/lib/next/kubelet /usr/bin/kubelet; systemctl restart kubelet")
    eventually(is_upgraded, 300)
    retry(lambda: kubectl("uncordon", node.name))


# A plain kubeadm script has no hardened profile.
@pytest.mark.topology("lecture-two-workers", kubernetes=PREVIOUS, settings={"security": None})
def test_upgrade_by_kubeadm(cluster, result):
    """The baseline: https://kubernetes.io/docs/tasks/administer-cluster/kubeadm/kubeadm-upgrade/"""
    image, nodes = cluster.image.successor(), cluster.control_planes + cluster.workers
    files = [image.kubectl.with_name(name) for name in ("kubeadm", "kubelet")]
    files += [file for name in ("kube", "etcd", "coredns", "pause") for file in image.archives.glob(f"{name}-*.tar")]
    with api_clients(cluster, **start_service(cluster)) as figures:
        start = time.monotonic()
        # kubeadm's health check runs the new pause image on any node, and the nodes have no registry.
        for node in nodes:
            node.path("/var/lib/next").mkdir()
            for file in files:
                shutil.copy(file, node.path("/var/lib/next"))
            node.run("sh", "-ec", INSTALL)
        for node in nodes:
            upgrade_with_kubeadm(node, image.kubernetes, node == nodes[0])
        seconds = round(time.monotonic() - start)
    result |= figures | {"seconds": seconds, "staged_seconds": seconds}
