"""Rollouts that would harm workloads."""

import json

import pytest
from changes import assert_no_difference, boot_ids
from checks import cordoned
from commands import assert_matches, eventually
from workloads import pod, pod_spec, workload

PRIVILEGED = "pod-security.kubernetes.io/enforce=privileged"

pytestmark = pytest.mark.topology("single-two-workers", settings={"security.pod_security": False})


def test_apply_names_exactly_the_workloads_that_pod_security_then_rejects(cluster):
    kindling, shop, namespaces = cluster.kindling, cluster.kubectl.in_namespace("shop"), ["shop", "labelled", "exempt"]
    for name in namespaces:
        kubectl = cluster.kubectl.in_namespace(name)
        kubectl("create", "namespace", name)
        kubectl("wait", "--for=create", "serviceaccount/default", "--timeout=60s")
        kubectl.apply(pod("root", pod_spec(container={"securityContext": {"privileged": True}})))
    shop("label", "namespace", "labelled", PRIVILEGED)
    specs = {"agent": {"hostPID": True}, "logs": {"volumes": [{"name": "logs", "hostPath": {"path": "/var/log"}}]}, "plain": {}}
    shop.apply(*(workload("Deployment", name, pod_spec(**spec)) for name, spec in specs.items()))
    shop("wait", "deployments", "--all", "--for=condition=Available", "--timeout=120s")

    kindling.set({"security.pod_security": None, "security.pod_security_exempt": ["exempt"]})
    output = kindling("apply", "--yes", exit=78).output
    assert_matches(output, "Deployment shop/agent: host namespaces$", "Deployment shop/logs: hostPath volumes$")
    assert_matches(output, "Pod shop/root: privileged$")
    assert output.count("Pod Security would reject") == 3
    kindling("apply", "--yes", "--ignore-pod-security")
    shop("delete", "pods", "--all")
    eventually(lambda: [item["metadata"]["name"] for item in shop.items("deployments") if item["status"].get("readyReplicas")] == ["plain"])

    kindling.set({"security.pod_security_exempt": None})
    assert_matches(kindling("apply", "--yes", exit=78).output, "Pod exempt/root: privileged$")
    shop("label", "--overwrite", "namespace", "exempt", PRIVILEGED)
    kindling("apply", "--yes")
    shop("delete", "namespace", *namespaces)


def test_resume_checks_the_failed_node_again_before_it_reboots_another(cluster):
    kindling, flannel, (first, second) = cluster.kindling, cluster.kubectl.in_namespace("kube-flannel"), cluster.workers

    def configure_flannel(data):
        flannel("patch", "configmap", "kube-flannel-cfg", "--type=merge", "--patch", json.dumps({"data": data}))

    original, before = flannel.json("get", "configmap", "kube-flannel-cfg")["data"], boot_ids(cluster, [second])
    # flannel reads its configuration only when it starts, so the fault appears at each node's next boot.
    configure_flannel({"net-conf.json": "x"})
    stopped = f"^stopped: {first.name}: unhealthy"
    assert_matches(kindling("reboot", "--role", "worker", "--yes", "--health-timeout", "1m", exit=1).output, stopped)
    kindling("rollout", "resume")
    assert_matches(kindling("rollout", "watch", exit=1).output, stopped)
    assert cordoned(cluster) == {first.name} and boot_ids(cluster, [second]) == before

    configure_flannel(original)
    flannel("delete", "pod", f"--field-selector=spec.nodeName={first.name}")
    kindling("rollout", "resume")
    kindling("rollout", "watch")
    assert cordoned(cluster) == set()


def test_control_plane_recreates_a_deleted_kubeadm_config(cluster):
    kubectl = cluster.kubectl.in_namespace("kube-system")
    kubectl("delete", "configmap", "kubeadm-config")
    kubectl("wait", "--for=create", "configmap/kubeadm-config", "--timeout=150s")
    cluster.wait_until_healthy(60)
    assert_no_difference(cluster)
