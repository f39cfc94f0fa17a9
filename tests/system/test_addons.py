"""Each optional add-on has its effect."""

import pytest
from changes import apply
from commands import assert_matches, eventually, retry
from workloads import pod, pod_spec, service

ADDONS = "local-path metallb metrics-server"
USAGE = r" [1-9]\d*m .* [1-9]\d*Mi"
CLAIM = """{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}}"""

pytestmark = pytest.mark.topology("single", addons=ADDONS)


def enable(cluster, addon, settings=None):
    apply(cluster, {"addons": [*cluster.file["addons"], addon]} | (settings or {}), "addons")


def start_pod(kubectl, name, node, claim=None):
    """Starts a pod that meets the restricted Pod Security level, and serves its name on port 8080. `claim` is mounted at /data."""
    container = {
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    spec = pod_spec(
        f"echo {name} >/tmp/index.html && exec httpd -f -p 8080 -h /tmp",
        container,
        nodeSelector={"kubernetes.io/hostname": node.name},
        tolerations=[{"operator": "Exists"}],
        securityContext={"runAsNonRoot": True, "runAsUser": 65534, "seccompProfile": {"type": "RuntimeDefault"}},
        volumes=[{"name": "data"} | ({"persistentVolumeClaim": {"claimName": claim}} if claim else {"emptyDir": {}})],
    )
    kubectl.apply(pod(name, spec))
    kubectl("wait", f"pod/{name}", "--for=condition=Ready", "--timeout=300s")


def expose(cluster, kubectl, name, node, **spec):
    """Starts a pod behind a LoadBalancer Service, and returns its address once it responds from outside the nodes."""
    start_pod(kubectl, name, node)
    kubectl.apply(service(name, name, {"port": 80, "targetPort": 8080}, type="LoadBalancer", **spec))
    (ingress,) = eventually(lambda: kubectl.json("get", "service", name)["status"]["loadBalancer"].get("ingress"), 300)
    assert eventually(lambda: cluster.curl("--fail", f"http://{ingress['ip']}/"), 300).stdout.strip() == name
    return ingress["ip"]


def assert_announced_by(cluster, name, node):
    def check():
        statuses = [item.get("status", {}) for item in cluster.kubectl.items("servicel2statuses", "--namespace=metallb-system")]
        assert [status["node"] for status in statuses if status.get("serviceName") == name] == [node.name]

    retry(check, 60)


def test_metrics_server_verifies_the_kubelets_and_reports_usage(cluster):
    kubectl = cluster.kubectl.in_namespace("kube-system")
    enable(cluster, "metrics-server")
    for target in [*(["node", node.name] for node in cluster.nodes), ["pod", f"kube-apiserver-{cluster.control_planes[0].name}"]]:
        retry(lambda target=target: assert_matches(kubectl("top", *target, "--no-headers").stdout, USAGE), 300)
    (container,) = kubectl.json("get", "deployment", "metrics-server")["spec"]["template"]["spec"]["containers"]
    assert not [argument for argument in container["args"] if "insecure" in argument]


def test_metallb_announces_from_a_worker_and_from_a_control_plane_node(cluster, kubectl):
    enable(cluster, "metallb", {"metallb.addresses": ["10.0.0.200-10.0.0.209"]})
    for node in cluster.nodes:
        # With this traffic policy, only the pod's node may announce the address.
        assert_matches(expose(cluster, kubectl, f"lb-{node.name}", node, externalTrafficPolicy="Local"), r"^10\.0\.0\.20\d$")
        assert_announced_by(cluster, f"lb-{node.name}", node)


def test_local_volume_survives_a_power_cut_and_is_deleted_with_its_claim(cluster, kubectl):
    worker = cluster.workers[0]
    enable(cluster, "local-path")
    kubectl.apply(CLAIM)
    start_pod(kubectl, "writer", worker, "data")
    eventually(lambda: kubectl.exec("writer", "echo precious | dd of=/data/file conv=fsync"), 10)
    volume = kubectl.json("get", "pvc", "data")["spec"]["volumeName"]
    directory = f"/var/mnt/local-path/{volume}_{kubectl.namespace}_data"
    assert worker.run("cat", f"{directory}/file").stdout == "precious\n"

    worker.power("off")
    worker.power("on")
    start_pod(kubectl, "reader", worker, "data")
    assert eventually(lambda: kubectl.exec("reader", "cat /data/file"), 60).stdout == "precious\n"
    kubectl("delete", "pods,persistentvolumeclaims", "--all", "--timeout=120s")
    eventually(lambda: worker.run("test", "!", "-e", directory), 300)


@pytest.mark.topology("routed", addons=ADDONS)
def test_metallb_announces_an_address_only_in_its_subnet(cluster, kubectl):
    enable(cluster, "metallb", {"metallb.addresses": [f"10.0.{subnet}.200-10.0.{subnet}.209" for subnet in (0, 1)]})
    # MetalLB elects a node by a hash of the address, so several addresses are needed to elect a wrong one.
    for address in (f"10.0.{subnet}.20{number}" for subnet in (0, 1) for number in (1, 2, 3)):
        name = f"lb-{address.replace('.', '-')}"
        assert expose(cluster, kubectl, name, cluster.workers[0], loadBalancerIP=address) == address
        if address.startswith("10.0.0."):
            assert_announced_by(cluster, name, cluster.control_planes[0])
