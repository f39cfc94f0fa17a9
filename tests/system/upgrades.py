"""Runs and observes upgrades. The images come from `Image.successor`."""

import json
import os
import re
from contextlib import contextmanager
from datetime import datetime

import etcd
from changes import api_clients
from checks import assert_second_run_changes_nothing, assert_working, cordoned
from cluster import RUNTIME
from commands import ROOT, assert_matches, eventually, retry, run
from snapshots import snapshots_of

# The minor version before the default one, which KUBERNETES_VERSION= selects.
PREVIOUS = os.environ.get("FROM", "v1.36.3")
TIMEOUT_SECONDS = 3600
UPDATE_SERVER = "http://10.0.0.2:8080"

# The kubelet does not start while the boot loader counts tries, until that has given a version up.
FAILING_KUBELET = r"""
cd /etc/systemd/system
mkdir -p kubelet.service.d kindling-boot-deadline.timer.d
printf '[Timer]\nOnBootSec=\nOnBootSec=%s\n' "$deadline" >kindling-boot-deadline.timer.d/99-test.conf
printf '[Service]\nExecStartPre=sh /etc/failing-kubelet\n' >kubelet.service.d/99-test.conf
cat >/etc/failing-kubelet <<'CHECK'
[ ! -e /boot/counted ] && ! ls /sys/firmware/efi/efivars/LoaderBootCountPath-* || exit 1
! ls "$(bootctl --print-boot-path || echo /boot)"/EFI/Linux/*+0-3.efi || rm -f /etc/systemd/system/*/99-test.conf
CHECK
"""


def failing_kubelet(seconds_per_try=40):
    return f"deadline={seconds_per_try}{FAILING_KUBELET}"


def run_to_the_end(cluster, *arguments, prints="^done", exit=0):
    """Runs `kindling`, checks its output for a pattern, and returns the output."""
    output = cluster.kindling(*arguments, exit=exit, timeout=TIMEOUT_SECONDS).output
    assert_matches(output, prints)
    return output


def upgrade(cluster, *arguments, **expected):
    return run_to_the_end(cluster, "upgrade", *arguments, **expected)


def resume(cluster, image, **expected):
    return run_to_the_end(cluster, "rollout", "resume", image.update, **expected)


def watch(cluster, prints="^done", exit=0):
    run_to_the_end(cluster, "rollout", "watch", prints=prints, exit=exit)


def rollout(cluster):
    result = cluster.kindling("rollout", "status", "--json", exit=None)
    assert result.stdout, result.stderr
    return json.loads(result.stdout)


def nodes_in_state(cluster, *states):
    return {name for name, node in rollout(cluster).get("node_states", {}).items() if node["state"] in states}


def tasks(cluster):
    """Returns the task of each node that has one."""
    annotations = {item["metadata"]["name"]: item["metadata"]["annotations"] for item in cluster.kubectl.items("nodes")}
    return {name: json.loads(found["kindling/turn"]) for name, found in annotations.items() if "kindling/turn" in found}


def pause_after_first_control_plane_node(cluster):
    """Returns that node, when it has passed its health checks."""
    eventually(lambda: nodes_in_state(cluster, "checking-health"), 1800)
    eventually(lambda: cluster.kindling("rollout", "pause"), 60)
    (name,) = eventually(lambda: nodes_in_state(cluster, "waiting-for-kubeadm"), 900)
    return cluster.node(name)


def agent_runs(node):
    return json.loads(node.path("/var/lib/kindling/status.json").read_text())["runs"]


def journal(node, unit="kindling-upgrade"):
    return node.run("journalctl", "--quiet", "--unit", unit).stdout


def override_upgrade_unit(node, *settings):
    """Restarts the upgrade agent with these settings, which last until the next boot."""
    script = 'mkdir -p "$0"; cat >"$0/test.conf"; systemctl daemon-reload; systemctl restart kindling-upgrade'
    node.run("sh", "-ec", script, "/run/systemd/system/kindling-upgrade.service.d", input="\n".join(["[Service]", *settings, ""]))


def upgrade_from_server(cluster, directory, **expected):
    """With a web server as the source, only the nodes verify the files."""
    server = cluster.serve("update-server", "python3", "-m", "http.server", "--directory", directory, UPDATE_SERVER.rpartition(":")[2])
    eventually(lambda: cluster.curl("--fail", f"{UPDATE_SERVER}/SHA256SUMS"), 30)
    upgrade(cluster, UPDATE_SERVER, "--sums", run("sha256sum", directory / "SHA256SUMS").stdout.split()[0], "--yes", **expected)
    server.kill()


def running_image(node):
    return re.search(r'(?m)^IMAGE_VERSION="?([^"\n]*)', node.run("cat", "/usr/lib/os-release").stdout)[1]


def assert_all_run(cluster, image):
    assert {item["metadata"]["labels"]["kindling/image"] for item in cluster.kubectl.items("nodes")} == {image.version}
    assert {running_image(node) for node in cluster.nodes} == {image.version}


def assert_control_plane_version(cluster, version):
    """The API servers, kubeadm's configuration and kube-proxy have this version."""
    assert {node.kubectl.json("version")["serverVersion"]["gitVersion"] for node in cluster.control_planes} == {version}
    system = cluster.kubectl.in_namespace("kube-system")
    assert_matches(system("get", "configmap", "kubeadm-config", "--output=yaml").stdout, f'kubernetesVersion: "?{version}"?$')
    assert_matches(system("get", "daemonset", "kube-proxy", "--output=yaml").stdout, f"image: .*:{version}$")


def pinned_versions(node):
    if RUNTIME == "docker":
        # Docker does not report containerd's pins.
        tags = node.run("ctr", "--namespace=k8s.io", "images", "list", "--quiet", 'labels."io.cri-containerd.pinned"==pinned').stdout
    else:
        images = json.loads(node.run("crictl", "images", "--output=json").stdout)["images"]
        tags = "\n".join(tag for image in images if image["pinned"] for tag in image["repoTags"])
    return set(re.findall("/kube-proxy:(.*)", tags))


def assert_next_update_unpins(cluster):
    """The images of the previous version are pinned until another update begins. This one fails at its first file."""
    first, directory = cluster.control_planes[0], cluster.work / "later"
    kernel = f"kindling_{cluster.image.kubernetes.removeprefix('v')}-991231.0000-0000000.efi"
    directory.mkdir()
    (directory / kernel).write_text("another")
    (directory / "SHA256SUMS").write_text(f"0  {kernel}\n")
    upgrade_from_server(cluster, directory, prints=f"stopped: {first.name}", exit=1)
    assert pinned_versions(first) == {cluster.image.kubernetes}


def assert_has_no_control_plane_image(worker):
    log = journal(worker)
    assert re.search("skipping .*images.tar.gz", log) and not re.search("importing .*kube-apiserver|using the bundle", log)


@contextmanager
def upgraded_to(cluster, image, every="500ms", **clients):
    """Clients use the API meanwhile. Afterwards, the cluster must run `image` and work. Yields the clients' figures."""
    cluster.kubectl("create", "configmap", "written-before")
    with api_clients(cluster, every=every, **clients) as figures:
        yield figures
    previous, cluster.image, member = cluster.image, image, cluster.etcd_members[0]
    if previous.kubernetes != image.kubernetes:
        assert pinned_versions(cluster.control_planes[0]) == {previous.kubernetes, image.kubernetes}
    assert_all_run(cluster, image)
    # The boot loader counts no tries any more.
    eventually(lambda: not [*cluster.state.glob("nodes/*/boot/EFI/Linux/*+*")])
    eventually(lambda: member.run("kindling", "snapshot", "now") and snapshots_of(member, image.kubernetes), 20)
    assert cordoned(cluster) == set()
    if cluster.file.get("kube_proxy", {}).get("enabled", True):
        proxy = cluster.kubectl.json("get", "configmap", "kube-proxy", "--namespace=kube-system")
        assert_matches(proxy["data"]["config.conf"], '^ *mode: "?iptables')
    cluster.kubectl("get", "configmap", "written-before")
    assert_working(cluster)
    assert_second_run_changes_nothing(cluster.nodes)


def assert_rolled_back(cluster, image):
    """A rollback keeps the etcd patch release that the upgrade has installed first."""
    cluster.image, kept = image, etcd.version(cluster.etcd_members[0])
    assert minor(kept) == minor(image.etcd_version)
    retry(lambda: assert_control_plane_version(cluster, image.kubernetes), 60)
    assert_all_run(cluster, image)
    assert cordoned(cluster) == set()
    assert_working(cluster, etcd_version=kept)


def numbers(version):
    return tuple(map(int, version.removeprefix("v").split(".")))


def minor(version):
    return numbers(version)[:2]


def lease(cluster):
    """Returns the coordinator's name, and when it has last renewed its Lease."""
    spec = cluster.kubectl.json("get", "lease", "kindling-upgrade", "--namespace=kube-system")["spec"]
    assert spec.get("holderIdentity")
    return spec["holderIdentity"], datetime.fromisoformat(spec["renewTime"])


@contextmanager
def node_changes_rejected(cluster):
    """Meanwhile, a webhook that nobody serves rejects every change of a Node."""
    webhook = ROOT / "tests/lib/unreachable-webhook.yaml"
    cluster.kubectl("apply", "--filename", webhook)
    label = ["label", "node", cluster.workers[0].name, "--dry-run=server", "example.test/any=1"]
    eventually(lambda: "nodes.kindling.test" in cluster.kubectl(*label, exit=1).stderr, 20)
    yield
    cluster.kubectl("delete", "--filename", webhook)
