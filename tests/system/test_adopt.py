"""Migrates a cluster that was built without Kindling. The test enters only the old machines, as their administrator would with SSH."""

import hashlib
import json
import re
import shutil
import time
from dataclasses import replace

import pytest
import upgrades
from changes import api_clients, assert_no_difference, kubelet_configuration
from checks import assert_members, assert_nodes_ready, assert_working, has_vip
from cluster import NETWORKS
from commands import FAILURE, ROOT, assert_matches, eventually, retry, run, sampled
from manual import blocks, run_commands
from secret_checks import create_secret, read_secret
from upgrades import PREVIOUS
from workloads import pod_spec, workload


def follow_page(cluster, heading, block):
    """The page has the node names of `kindling new`."""
    return run_commands(cluster, re.sub(r"\blb(\d)\b", r"ha\1", blocks("adopt", heading)[block]).replace(" w1", " node1"))


def by_hand(node, *arguments):
    node.run("env", "-i", "PATH=/usr/sbin:/usr/bin", "bash", "/var/lib/lecture/by-hand", *arguments)


def wait_until_booted(node):
    eventually(lambda: re.match("running|degraded", node.run("systemctl", "is-system-running", exit=None).stdout))


def build_by_hand(cluster):
    """Uses plain kubeadm, keepalived and HAProxy, on machines whose agent is masked."""
    (first, *others), worker = cluster.control_planes, cluster.workers[0]
    for node in cluster.nodes:
        user_data = cluster.seeds / node.name / "user-data"
        user_data.write_text(user_data.read_text().partition("\nwrite_files:")[0] + "\n")
    cluster.up("--prepare")
    for node in cluster.nodes:
        node.path("/etc/systemd/system/kindling.service").symlink_to("/dev/null")
        run("install", "-Dt", node.path("/var/lib/lecture"), ROOT / "tests/lib/by-hand", *ROOT.glob("tools/bench.d/vip/lecture/*"))
    cluster.power("on", cluster.nodes)
    for node in cluster.nodes:
        wait_until_booted(node)
    for number, node in enumerate(cluster.vip_candidates, 1):
        by_hand(node, "balancer", number)
    for node in cluster.kubernetes_nodes:
        by_hand(node, "prepare")
    by_hand(first, "init", cluster.image.kubernetes)
    for node in others:
        by_hand(node, "join", "--control-plane")
    by_hand(worker, "join")
    worker.run("sh", "-ec", 'echo "maxPods: 150" >>/var/lib/kubelet/config.yaml; systemctl restart kubelet')

    # The workstation gets only what the administrator would copy.
    shutil.copytree(first.path("/etc/kubernetes"), cluster.directory / "kubernetes")
    shutil.copy(cluster.directory / "kubernetes/admin.conf", cluster.directory)
    cluster.kubectl = replace(cluster.kubectl, kubeconfig=cluster.directory / "admin.conf")
    retry(lambda: assert_nodes_ready(cluster), 180)
    shutil.rmtree(cluster.seeds)
    cluster.kindling.cluster_file.unlink()
    cluster.kindling.secrets_file.unlink()
    cluster.kindling = replace(cluster.kindling, network=cluster.gateway_network)


class Survivors:
    """A Secret, a token, a Deployment, settings and the pod network of the hand-built cluster."""

    def __init__(self, cluster):
        self.cluster, kubectl = cluster, cluster.kubectl
        kubectl("label", "node", "node1", "zone=a", "node-role.kubernetes.io/worker=")
        create_secret(kubectl, "survivor", "from-before")
        kubectl("create", "serviceaccount", "survivor")
        self.token = kubectl("create", "token", "survivor", "--duration=24h").stdout.strip()
        spec = pod_spec(tolerations=[{"key": "node-role.kubernetes.io/control-plane"}], volumes=[{"name": "cache", "emptyDir": {}}])
        kubectl.apply(workload("Deployment", "survivor", spec))
        kubectl("rollout", "status", "deployment/survivor", "--timeout=240s")
        self.pod_network = self.pod_network_objects()

    def pod_network_objects(self):
        items = self.cluster.kubectl.items(
            "daemonsets,configmaps", "-n", "kube-flannel", "--field-selector=metadata.name!=kube-root-ca.crt"
        )
        return [(item["metadata"]["uid"], item.get("spec"), item.get("data")) for item in items]

    def check(self):
        cluster = self.cluster
        review = json.dumps({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": self.token}})
        for node in cluster.control_planes:
            assert read_secret(node.kubectl, "survivor") == "from-before"
            user = node.kubectl("create", "--filename=-", "--output=jsonpath={.status.user.username}", input=review).stdout
            assert user == "system:serviceaccount:default:survivor"
        cluster.kubectl("rollout", "status", "deployment/survivor", "--timeout=240s")
        assert '"name":"survivor"' in cluster.kindling("node", "logs", "master1", "--audit").stdout
        assert kubelet_configuration(cluster.workers[0]).items() >= {"maxPods": 150, "podPidsLimit": 5000}.items()
        assert cluster.kubectl.names("nodes", "--selector=zone=a") == {"node1"}
        assert self.pod_network_objects() == self.pod_network


def kubeadm_objects(cluster):
    items = [item["metadata"] for item in cluster.kubectl.items("configmaps", "--namespace=kube-system")]
    return {item["name"]: item["resourceVersion"] for item in items if item["name"].startswith(("kube", "core"))}


def check_refusals(cluster):
    system, key = cluster.kubectl.in_namespace("kube-system"), cluster.directory / "kubernetes/enc"

    def configure(text):
        system("patch", "configmap", "kubeadm-config", "--patch", json.dumps({"data": {"ClusterConfiguration": text}}))

    original = system.json("get", "configmap", "kubeadm-config")["data"]["ClusterConfiguration"]
    configure(re.sub("controlPlaneEndpoint: .*\n", "", original))
    hidden = key.move_into(cluster.work)
    options = ["--kubeconfig", "admin.conf", "--from", "kubernetes", "--gateway", "10.0.0.2/24", "--vip", "10.0.0.10"]
    output = cluster.kindling("adopt", "refused", *options, exit=78).output
    assert_matches(output, "controlPlaneEndpoint: the cluster has none", "copy /etc/kubernetes/enc/enc.yaml from a control plane node")
    assert not (cluster.directory / "refused").exists()
    hidden.move(key)
    configure(original)


def describe(cluster):
    output = follow_page(cluster, "2. Describe the cluster", 0)
    assert_matches(output, "labels.node-role.kubernetes.io/worker", "pod default/survivor-.*: emptyDir cache")
    assert run("grep", "-rl", "aescbc", "cluster.toml", "secrets.toml", "files", cwd=cluster.directory).stdout.split() == ["secrets.toml"]
    assert_matches(cluster.kindling("reboot", "--all", "--yes", exit=78).output, "migration .* is unfinished", "kindling node remove node1")


def wait_until_off(node):
    eventually(lambda: not node.is_on(), 150)
    node.power("off")


def replace_old_node(node):
    """The old disk is kept, so that the machine can return."""
    cluster, kindling, old_disk = node.cluster, node.cluster.kindling, node.cluster.work / f"old-{node.name}"
    follow_page(cluster, "3. Replace the nodes", 1) if node.role == "worker" else kindling("node", "remove", node.name, "--yes")
    if node.role == "load-balancer":
        node.run("systemctl", "disable", "--now", "keepalived")
    if node.name == "master1":
        assert "master1 is cordoned" in kindling("node", "remove", "master2", "--yes", exit=FAILURE).output
    if node.role == "control-plane":
        node.run("sh", "-ec", "systemctl stop kubelet; pkill kube-apiserver")
        time.sleep(5)
    node.run("systemctl", "poweroff", "--no-block")
    wait_until_off(node)
    shutil.rmtree(old_disk, ignore_errors=True)
    node.directory.rename(old_disk)
    follow_page(cluster, "3. Replace the nodes", 2) if node.role == "worker" else kindling("render", "--node", node.name)
    node.power("new-disk")
    eventually(lambda: kindling.json("node", "status", node.name)["nodes"][0]["result"]["agent"] == "done", 400)


def return_old_node(node):
    eventually(lambda: node.cluster.kindling("node", "remove", node.name, "--yes"), 60)
    wait_until_off(node)
    shutil.rmtree(node.directory)
    (node.cluster.work / f"old-{node.name}").rename(node.directory)
    node.power("on")
    wait_until_booted(node)


def vip_owners(cluster):
    """The old load balancers may use any prefix length."""
    return tuple(node.name for node in cluster.vip_candidates if (NETWORKS / node.network).exists() and has_vip(node, ""))


def nodes_left(cluster):
    return cluster.kindling.json("status", exit=None)["migration"]["left"]


def go_back(cluster):
    worker, ha1, ha2, first = map(cluster.node, ["node1", "ha1", "ha2", "master1"])
    replace_old_node(worker)
    return_old_node(worker)
    retry(lambda: cluster.kubectl("label", "node", "node1", "zone=a"), 60)

    replace_old_node(ha1)
    assert vip_owners(cluster) == ("ha2",)
    ha2.run("systemctl", "stop", "keepalived")
    eventually(lambda: vip_owners(cluster) == ("ha1",), 10)
    ha2.run("systemctl", "start", "keepalived")
    eventually(lambda: vip_owners(cluster) == ("ha2",), 15)
    return_old_node(ha1)
    ha1.run("systemctl", "enable", "--now", "keepalived")

    replace_old_node(first)
    return_old_node(first)
    reset = "systemctl stop kubelet; kubeadm reset --force --cri-socket unix:///run/containerd/containerd.sock; rm -rf /var/lib/etcd/member"
    first.run("sh", "-ec", reset)
    key = hashlib.sha256(b"certificates\n").hexdigest()
    cluster.node("master2").run("kubeadm", "init", "phase", "upload-certs", "--upload-certs", "--certificate-key", key)
    by_hand(first, "join", "--control-plane")
    retry(lambda: assert_nodes_ready(cluster), 180)
    retry(lambda: assert_members(cluster), 30)
    eventually(lambda: [node["state"] for node in nodes_left(cluster)] == ["old"] * 6, 30)


def migrate(cluster, image):
    with api_clients(cluster, max_lost=200, every="100ms"), sampled(lambda: vip_owners(cluster), 0.05) as owners:
        cluster.wait_until_healthy()
        assert_matches(follow_page(cluster, "3. Replace the nodes", 0), "migration: 6 node", "next: run .kindling node remove node1")
        for name in ["node1", "ha1", "ha2", "master1", "master2", "master3"]:
            assert nodes_left(cluster)[0]["name"] == name
            replace_old_node(cluster.node(name))
            cluster.wait_until_healthy()
        assert nodes_left(cluster) == []
        upgrades.upgrade(cluster, image.update, "--yes", prints="migration .* is unfinished", exit=FAILURE)
        follow_page(cluster, "4. Finish", 0)
        assert_no_difference(cluster)
    assert set(filter(None, owners)) == {("ha1",), ("ha2",)}
    assert_working(cluster)


@pytest.mark.topology("hand-built", kubernetes=PREVIOUS)
@pytest.mark.timeout(3 * 3600)
def test_hand_built_cluster_is_adopted_returns_is_migrated_and_upgraded(unstarted):
    cluster, image = unstarted, unstarted.image.successor()
    build_by_hand(cluster)
    survivors = Survivors(cluster)
    check_refusals(cluster)
    untouched = kubeadm_objects(cluster)
    describe(cluster)
    go_back(cluster)
    assert kubeadm_objects(cluster) == untouched
    migrate(cluster, image)
    survivors.check()
    with upgrades.upgraded_to(cluster, image):
        upgrades.upgrade(cluster, image.update, "--yes")
    survivors.check()
