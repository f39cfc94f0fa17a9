"""The scenarios that run on more than one topology."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor

import etcd
from changes import apply, assert_flag, kubelet_configuration, process_file
from checks import (
    assert_members,
    assert_nodes_ready,
    assert_restored,
    assert_second_run_changes_nothing,
    assert_working,
    for_each,
    vip_owner,
)
from cluster import RUNTIME
from commands import FAILURE, ROOT, assert_matches, eventually, retry, run
from dates import DAY_SECONDS
from registry import assert_images_are_pulled
from workstation import set_keys

# Scenarios that boot a first seed again need its token.
KEEP_TOKENS = {"security.delete_bootstrap_tokens": False}
# Sections 3 and 5 of the CIS Kubernetes Benchmark 1.12 have no scored item.
CIS_SCORED_CONTROL_PLANE = {
    "1.1": [*range(1, 9), *range(11, 20)],
    "1.2": [2, *range(4, 9), 10, *range(12, 20), *range(21, 27), 30],
    "1.3": range(2, 8),
    "1.4": [1, 2],
    "2": range(1, 7),
}
CIS_SCORED_NODE = {"4.1": [1, 2, 5, 6, 9, 10], "4.2": [1, 2, 3, 6, 10], "4.3": [1]}


def check_bootstrap(cluster):
    assert_working(cluster)
    assert_second_run_changes_nothing(cluster.nodes)


def check_bootstrap_with_registry(cluster):
    check_bootstrap(cluster)
    assert_images_are_pulled(cluster)
    if RUNTIME == "containerd":
        check_archive_import(cluster.control_planes[0])


def check_archive_import(node):
    """The agent's next run imports and pins an archive that was added to a node, and keeps only the unpacked layers."""
    directory, ctr = node.path("/var/lib/kindling/images"), ["ctr", "--namespace=k8s.io"]
    directory.mkdir(exist_ok=True)
    source = node.cluster.image.archives / "tools-1.tar"
    run("skopeo", "copy", "--quiet", f"docker-archive:{source}", f"docker-archive:{directory}/later.tar:kindling.test/later:1")
    node.run("systemctl", "restart", "kindling.service")

    def check():
        assert_matches(node.run(*ctr, "images", "list").stdout, "^kindling.test/later:1 .*pinned=pinned")
        # containerd's garbage collector drops the packed layers a moment later.
        assert not re.findall(r"(?m)^\S+\s+\S+[MG]i?B\s", node.run(*ctr, "content", "list").stdout)

    retry(check, 60)
    node.run("kindling", "status", "--wait=120")


def check_node_reports(cluster):
    """Every node reports that it is healthy, also a load balancer and an etcd node."""
    eventually(lambda: cluster.kindling("node", "status"), 60)
    cluster.kindling("support", "--lines", 10)


def check_cis(cluster):
    program = (ROOT / "tests/lib/cis.py").read_text()
    for node in cluster.kubernetes_nodes:
        configuration = json.dumps({"kubeletconfig": kubelet_configuration(node)})
        # cloud-init brings Python and its YAML module into the image.
        report = node.run("python3", "-B", "-", node.role, configuration, input=program).stdout.splitlines()
        scored = CIS_SCORED_NODE | (CIS_SCORED_CONTROL_PLANE if node.role == "control-plane" else {})
        assert {f"PASS {section}.{item}" for section, items in scored.items() for item in items} <= set(report)


def empty_update(cluster, kubernetes):
    """Returns a directory for `upgrade --dry-run`, which needs only the name of an update."""
    directory, kernel = cluster.work / f"update-{kubernetes}", f"kindling_{kubernetes.removeprefix('v')}-991231.0000-0000000.efi"
    directory.mkdir()
    (directory / kernel).touch()
    (directory / "SHA256SUMS").write_text(run("sha256sum", kernel, cwd=directory).stdout)
    return directory


def fail_over(cluster):
    """The VIP's owner loses power while a client writes through the VIP."""
    owner, kubectl, acknowledged = vip_owner(cluster), cluster.kubectl_at(cluster.endpoint), set()
    for number in range(60):
        if kubectl("create", "configmap", f"write-{number}", exit=None).returncode == 0:
            acknowledged.add(f"write-{number}")
        if number == 15:
            owner.power("off")
    owner.power("on")
    assert_working(cluster)
    assert len(acknowledged) >= 30 and cluster.kubectl.names("configmaps") >= acknowledged


def power_on_in_reverse(cluster):
    for node in reversed(cluster.nodes):
        node.power("on")
        time.sleep(4)


def start_cold(cluster):
    cluster.power("off", cluster.nodes)
    power_on_in_reverse(cluster)
    cluster.up()
    assert_working(cluster)


def reset_control_plane_node(node):
    node.run("kindling", "reset", "--yes")
    retry(lambda: assert_nodes_ready(node.cluster, without=node), 60)
    retry(lambda: assert_members(node.cluster, without=node), 30)
    node.power("off")


def restore_with_interruptions(cluster):
    """The workstation loses its connection during a restore, and a fenced member loses power. The repeated command finishes it."""
    kindling, first, last = cluster.kindling, cluster.etcd_members[0], cluster.etcd_members[-1]
    cluster.kubectl("create", "configmap", "before-the-snapshot")
    kindling("snapshot", "fetch", "live.db")
    cluster.kubectl("create", "configmap", "after-the-snapshot")
    with kindling.started("restore", "live.db", "--yes") as restore:
        restore.read_until("into a new data directory")
    first.run("systemctl", "restart", "kindling-api")
    eventually(lambda: "restored etcd from the snapshot" in kindling("node", "logs", first.name, "--since", "10m").stdout, 300)

    last.power("off")
    last.power("on")
    retry(lambda: assert_matches(kindling("node", "status", last.name, exit=1).output, rf"^{last.name} .* failed "))
    assert not etcd.is_running(last)
    refusal = kindling("node", "unfence", last.name, exit=FAILURE)
    assert "stale etcd data" in refusal.output

    assert_matches(kindling("restore", "live.db", "--yes").stdout, "and its reachable nodes are ready$")
    status = kindling.json("status")
    assert (status["state"], status["findings"]) == ("healthy", [])
    assert_restored(cluster, "before-the-snapshot", "after-the-snapshot")
    assert_working(cluster)


def change_services(cluster, settings=None):
    """Changes the flags of etcd and the other components, a kubelet setting, credentials, the runtime's proxy and VRRP."""
    worker, member, password = cluster.workers[0], cluster.etcd_members[0], "canary-password"
    set_keys(cluster.kindling.secrets_file, {"registries": {"new.test": {"password": password}}})
    settings = (settings or {}) | {
        "etcd_args.max-request-bytes": "3000000",
        "scheduler_args.v": "1",
        "controller_manager_args.terminated-pod-gc-threshold": "100",
        "kubelet.containerLogMaxFiles": 7,
        "vrrp.advert_ms": 500,
        "snapshots.keep": 9,
        "network.http_proxy": "http://10.0.0.2:3128",
        "registries": [*cluster.file.get("registries", []), {"host": "new.test", "username": "robot"}],
    }
    apply(cluster, settings, "registries.new.test.password: changed$", "ConfigMap kube-system/kubelet-config")

    etcd_settings = process_file(member, "etcd", "cmdline") + process_file(member, "etcd", "environ")
    assert_matches("\n".join(etcd_settings), "(?i)max.request.bytes=3000000")
    assert_flag(cluster, "kube-scheduler", "--v=1")
    assert_flag(cluster, "kube-controller-manager", "--terminated-pod-gc-threshold=100")
    assert kubelet_configuration(worker)["containerLogMaxFiles"] == 7
    assert "HTTP_PROXY=http://10.0.0.2:3128" in process_file(worker, "containerd", "environ")
    assert password in worker.path("/etc/containerd/config.toml").read_text()
    assert password not in cluster.kindling("node", "logs", "--all", "--lines", 5000).output
    run("grep", "--recursive", "--files-with-matches", password, member.path("/var/lib/etcd"), exit=1)
    assert "advert_int 0.50" in cluster.vip_candidates[0].path("/etc/keepalived/keepalived.conf").read_text()
    check_bootstrap(cluster)


def renew_certificates(cluster):
    """All control plane nodes renew their certificates at once while a client writes. They must take turns."""
    nodes, dates = cluster.control_planes, [time.gmtime(time.time() + days * DAY_SECONDS) for days in (-330, 20)]
    not_before, not_after = (time.strftime("%Y%m%d%H%M%SZ", date) for date in dates)
    sign = f"openssl x509 -in apiserver.crt -CA ca.crt -CAkey ca.key -not_before {not_before} -not_after {not_after} -out new"
    for node in nodes:
        node.run("sh", "-ec", f"cd /etc/kubernetes/pki; {sign}; mv new apiserver.crt")
        report = node.run("kindling", "certs", exit=FAILURE)
        assert "apiserver.crt" in report.output
        assert_matches(node.run("kindling", "certs", "renew", "--dry-run").stdout, "would renew .*/apiserver.crt")

    def manifests():
        return [{file.name: file.read_text() for file in node.path("/etc/kubernetes/manifests").glob("*.yaml")} for node in nodes]

    before, kubectl, failed = manifests(), cluster.kubectl_at(cluster.endpoint), []
    with ThreadPoolExecutor() as pool:
        renewals = pool.submit(for_each, nodes, lambda node: node.run("kindling", "certs", "renew").output)
        while not renewals.done():
            failed.append(kubectl("create", "configmap", f"renewal-{len(failed)}", exit=None).returncode != 0)
    print(f"{sum(failed)} of {len(failed)} writes failed")
    assert len(failed) >= 100 and sum(failed) <= len(failed) // 100 + 3
    assert all(re.search("(?m)^renewed the certificates and", output) for output in renewals.result())
    assert sum("is renewing its certificates" in output for output in renewals.result()) >= 2
    assert manifests() == before
    for node in nodes:
        node.run("kindling", "certs")
        served = run(*cluster.gateway, "openssl", "s_client", "-connect", f"{node.address}:6443", exit=None).stdout
        run("openssl", "x509", "-noout", "-checkend", 300 * DAY_SECONDS, input=served)
        assert "no certificates are due" in node.run("kindling", "certs", "renew").stdout
    assert_working(cluster)


def check_docker_settings(cluster):
    """Docker runs a preloaded image as the user in its configuration, and cri-dockerd allows a slow pull."""
    dns = cluster.kubectl.items("pods", "--namespace=kube-system", "--selector=k8s-app=kube-dns")[0]
    node = cluster.node(dns["spec"]["nodeName"])
    assert "0" not in eventually(lambda: node.run("ps", "-o", "uid=", "-C", "coredns"), 10).stdout.split()
    node.run("pgrep", "--full", "cri-dockerd .*--image-pull-progress-deadline=15m")


def restore_a_nodes_snapshot(cluster):
    """A node takes a snapshot with the etcd tools of its image, and the workstation restores it."""
    member = cluster.etcd_members[0].name
    cluster.kubectl("create", "configmap", "before-the-snapshot")
    cluster.kindling("snapshot", "now", "--node", member)
    cluster.kubectl("create", "configmap", "after-the-snapshot")
    cluster.kindling("snapshot", "verify", f"{member}:latest")
    cluster.kindling("restore", f"{member}:latest", "--yes")
    assert_restored(cluster, "before-the-snapshot", "after-the-snapshot")
    cluster.wait_until_healthy()


def assert_nothing_is_staged(node):
    files = node.run("find", "/var/lib/kindling", "/boot", "-type", "f").stdout
    assert not re.findall(r"(?m)^(?:/var/lib/kindling/(?:fetched|update|slot)(?:/|$)|/boot/roots/).*", files)
