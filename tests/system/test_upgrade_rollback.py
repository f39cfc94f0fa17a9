"""Rollbacks of an unfinished minor upgrade, of a patch upgrade, and by the boot loader."""

import json
import re

import pytest
import upgrades
from checks import assert_pod_network, assert_second_run_changes_nothing, cordoned
from commands import assert_matches, eventually, retry
from upgrades import PREVIOUS, upgrade, upgraded_to

pytestmark = [pytest.mark.consumes_cluster, pytest.mark.timeout(2 * upgrades.TIMEOUT_SECONDS)]

REPLACED = "another rollout has replaced this one"


@pytest.mark.topology("stacked", kubernetes=PREVIOUS)
def test_minor_upgrade_is_turned_back_after_one_control_plane_node(cluster):
    previous, image = cluster.image, cluster.image.successor()
    cluster.kubectl("create", "configmap", "written-before")
    with cluster.kindling.started("upgrade", image.update, "--yes") as command:
        upgrades.pause_after_first_control_plane_node(cluster)
        cluster.kubectl("create", "configmap", "written-meanwhile")
        upgrade(cluster, "rollback", "--yes")
        assert REPLACED in command.finish(exit=1)
    upgrades.assert_rolled_back(cluster, previous)
    cluster.kubectl("get", "configmap", "written-before", "written-meanwhile")
    assert_second_run_changes_nothing(cluster.nodes)

    # A repeated rollback never returns to the faulty image, also after that is staged and after further work.
    upgrade(cluster, image.update, "--stage-only", "--yes")
    upgrade(cluster, "rollback", "--yes", prints="^nothing to roll back")
    cluster.kindling("reboot", cluster.workers[0].name, "--yes")
    upgrade(cluster, "rollback", "--yes", prints="^nothing to roll back")


@pytest.mark.topology("stacked", kubernetes=PREVIOUS, settings={"endpoint.proxy": None})
def test_rollback_repairs_a_node_whose_new_api_server_and_etcd_crash(cluster):
    previous, image = cluster.image, cluster.image.successor()
    with cluster.kindling.started("upgrade", image.update, "--yes") as command:
        sick = upgrades.pause_after_first_control_plane_node(cluster)
        manifests = [f"/etc/kubernetes/manifests/{name}.yaml" for name in ("kube-apiserver", "etcd")]
        sick.run("sed", "-i", "-E", r's/^( *)- "?(kube-apiserver|etcd)"?$/&\n\1- --bogus/', *manifests)
        assert all("--bogus" in sick.path(manifest).read_text() for manifest in manifests)
        runs = upgrades.agent_runs(sick)
        sick.power("off")
        sick.power("on")
        eventually(lambda: upgrades.agent_runs(sick) > runs)
        eventually(lambda: cluster.kubectl("wait", f"node/{sick.name}", "--for=condition=Ready=Unknown", "--timeout=1s"))
        output = upgrade(cluster, "rollback", "--yes", prints="^done$")
        assert REPLACED in command.finish(exit=1)
    assert_matches(output, f"{sick.name}: rolled back$")
    assert re.search(r"(\w+): rolling back", output)[1] == sick.name
    sick.run("grep", "-i", r"runtime-\?endpoint.*unix:", "/var/lib/kubelet/config.yaml", "/var/lib/kubelet/kubeadm-flags.env")
    upgrades.assert_rolled_back(cluster, previous)


@pytest.mark.topology("demo-single")
def test_only_node_rolls_back_automatically_and_is_upgraded_after_a_resume(cluster):
    image, (node,) = cluster.image.successor(), cluster.nodes
    node.run("sh", "-ec", upgrades.failing_kubelet())
    output = upgrade(cluster, image.update, "--yes", prints="stopped: cp1: this node did not become Ready in three boots", exit=1)
    assert "waiting up to 120 minutes for the Kubernetes API" in output and cordoned(cluster) == set()
    assert_pod_network(cluster)
    assert "cp1: draining" in upgrades.resume(cluster, image)
    upgrades.assert_all_run(cluster, image)
    assert_pod_network(cluster)


def flannel_labels(cluster):
    return cluster.kubectl.json("get", "daemonset", "kube-flannel-ds", "--namespace=kube-flannel")["metadata"]["labels"]


def make_flannel_outdated(cluster):
    """As if an earlier image had applied another manifest, with the client-side apply of released agents."""
    flannel = cluster.kubectl.in_namespace("kube-flannel")
    daemon_set = flannel.json("get", "daemonset", "kube-flannel-ds")
    metadata = {"name": "kube-flannel-ds", "labels": flannel_labels(cluster) | {"outdated": "yes"}}
    flannel("delete", "daemonset", "kube-flannel-ds", "--cascade=orphan")
    flannel.apply({key: daemon_set[key] for key in ("apiVersion", "kind", "spec")} | {"metadata": metadata})
    cluster.kubectl("create", "configmap", "kindling-addons", "--namespace=kube-system", "--from-literal=flannel=earlier-digest")


def edit_by_hand(cluster):
    system, first = cluster.kubectl.in_namespace("kube-system"), cluster.control_planes[0]
    architecture = {"kubernetes.io/arch": cluster.kubectl.items("nodes")[0]["status"]["nodeInfo"]["architecture"]}
    system("set", "resources", "deployment/coredns", "--limits=memory=333Mi")
    system("patch", "daemonset", "kube-proxy", "--patch", json.dumps({"spec": {"template": {"spec": {"nodeSelector": architecture}}}}))
    system("set", "env", "daemonset/kube-proxy", "BY_HAND=1")
    maps = system("get", "configmap", "coredns", "kube-proxy", "--output=yaml").stdout.replace("strictARP: false", "strictARP: true")
    maps = re.sub(r"(?m)^( *)loadbalance$", r"\g<0>\n\1template ANY AAAA example.test {\n\1   rcode NOERROR\n\1}", maps)
    system("replace", "--filename=-", input=maps)
    edits = "s/--bind-address=127.0.0.1/--bind-address=0.0.0.0/; s/cpu: 100m/cpu: 110m/"
    first.run("sed", "-i", edits, "/etc/kubernetes/manifests/kube-scheduler.yaml")
    eventually(lambda: "--bind-address=0.0.0.0" in system("get", "pod", f"kube-scheduler-{first.name}", "--output=yaml").stdout)
    system("rollout", "status", "daemonset/kube-proxy", "--timeout=120s")


@pytest.mark.topology("single", kubernetes="v1.34.0")
def test_patch_upgrade_keeps_or_announces_manual_edits_and_rolls_back_despite_a_webhook(cluster):
    previous, image, system = cluster.image, cluster.image.successor("v1.34.3"), cluster.kubectl.in_namespace("kube-system")
    make_flannel_outdated(cluster)
    assert cluster.kindling.json("upgrade", image.update, "--dry-run")["warnings"] == []
    edit_by_hand(cluster)
    warnings = cluster.kindling.json("upgrade", image.update, "--dry-run")["warning_details"]
    expected = ["^custom-corefile .*: template;", "^addon-edit-lost .*kube-proxy: env$"]
    expected += [rf"^manifest-edit-lost .*kube-scheduler-master1.*: {field}\." for field in ("--bind-address", "resources")]
    for warning, pattern in zip(warnings, expected, strict=True):
        assert_matches(f"{warning['reason']} {warning['message']}", pattern)

    with upgraded_to(cluster, image):
        upgrade(cluster, image.update, "--yes")
    upgrades.assert_control_plane_version(cluster, image.kubernetes)
    objects = system("get", "deployment/coredns", "daemonset/kube-proxy", "configmap/coredns", "configmap/kube-proxy", "--output=yaml")
    assert_matches(objects.stdout, "memory: 333Mi", "kubernetes.io/arch", "template ANY AAAA", "strictARP: true")
    assert "outdated" not in flannel_labels(cluster)

    cluster.kubectl("cordon", "node1")
    with upgrades.node_changes_rejected(cluster):
        upgrade(cluster, "rollback", "--yes", prints="^done; still cordoned: node1;")
        upgrades.assert_all_run(cluster, previous)
    retry(lambda: cluster.kubectl("uncordon", "node1"), 20)
    upgrades.assert_control_plane_version(cluster, previous.kubernetes)
    system("rollout", "status", "daemonset/kube-proxy", "--timeout=120s")
