"""`kindling status` names each fault, its remedy clears it, and a healthy cluster has no finding straight after an operation."""

import faults
import pytest
from commands import eventually
from findings import causes, follow, metric, reported
from workloads import is_ready, pod, pod_spec, workload

pytestmark = pytest.mark.topology("health", addons="local-path")

DATA_DISK = "/var/mnt/local-path"
DNS_SERVER = "10.0.0.2"
NODE_API_PORT = 6440


@pytest.fixture(autouse=True)
def dns_server(cluster):
    cluster.dns_server.start()


def start_database(kubectl):
    """Starts the pod db-0, with the claim data-db-0 mounted at /data."""
    claim = {"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}}
    spec = pod_spec(container={"volumeMounts": [{"name": "data", "mountPath": "/data"}]})
    kubectl.apply(workload("StatefulSet", "db", spec, volumeClaimTemplates=[claim]))
    wait_for_database(kubectl)


def wait_for_database(kubectl):
    eventually(lambda: is_ready(kubectl.json("get", "pod", "db-0")), 300)


def delete_database(kubectl):
    kubectl("delete", "statefulset/db", "persistentvolumeclaim/data-db-0", "--timeout=120s")
    eventually(lambda: not kubectl.items("persistentvolumes"), 300)


def add_viewer(cluster, name):
    cluster.kindling("operator", "add", name, "--role", "viewer")
    return ["--kubeconfig", f"operators/{name}.conf", "--credential", f"operators/{name}.pem"]


def test_no_finding_straight_after_an_operation_beside_failing_applications(cluster, kubectl):
    worker, control_plane = cluster.workers[0].name, cluster.control_planes[0].name
    missing_secret = pod_spec(volumes=[{"name": "key", "secret": {"secretName": "missing"}}])
    kubectl.apply(workload("Deployment", "crashes", pod_spec("exit 1")), pod("lacks-a-secret", missing_secret))
    kubectl("wait", "pods", "--selector=app=crashes", "--for=jsonpath={.status.containerStatuses[0].restartCount}=1", "--timeout=120s")
    cluster.kindling("status")
    cluster.kindling("status", *add_viewer(cluster, "dev"))

    cluster.kindling.edit("\nversion = 1\n", "\nversion = 1\nkubelet = { maxPods = 100 }\n")
    for operation in (
        ["apply", "--yes"],
        ["node", "restart", "kubelet", worker],
        ["node", "restart", "kube-apiserver", control_plane],
        ["etcd", "defrag"],
        ["reboot", worker, "--yes"],
    ):
        cluster.kindling(*operation)
        cluster.kindling("status")


def test_load_balancer_without_power(cluster):
    balancers = [node for node in cluster.nodes if node.role == "load-balancer"]
    standby, owner = sorted(balancers, key=lambda node: metric(node, "kindling_vip_owner"))
    assert [metric(node, "kindling_vip_owner") for node in (standby, owner)] == [0, 1]

    standby.power("off")
    assert "power the node on" in reported(cluster.kindling, ("node-unreachable", standby.name))["remedy"]
    standby.power("on")
    cluster.kindling("status", "--watch")
    cluster.kindling("status")


def test_flannel_cannot_start_on_the_worker(cluster):
    worker = cluster.workers[0]
    faults.break_flannel(worker)
    finding = reported(cluster.kindling, ("pod-unhealthy", worker.name))
    assert "kube-flannel" in finding["about"]
    follow(cluster, finding, "kindling reboot")
    cluster.kindling("status")


def test_deleted_add_on(cluster):
    cluster.kubectl("delete", "deployment", "local-path-provisioner", "--namespace=local-path-storage")
    follow(cluster, reported(cluster.kindling, ("addon-unavailable", "")), "kindling apply")
    cluster.kindling("status")


def test_full_data_disk(cluster, kubectl):
    worker = cluster.workers[0]
    full = ("disk-full", worker.name)
    with faults.small_disk(worker, DATA_DISK):
        start_database(kubectl)
        cluster.kindling("status")
        assert "No space left" in kubectl("exec", "db-0", "--", "dd", "if=/dev/zero", "of=/data/file", "bs=1M", "count=100", exit=1).output
        finding = reported(cluster.kindling, full)
        assert DATA_DISK in finding["what"]
        assert metric(worker, "kindling_filesystem_free_bytes", mount=DATA_DISK) == 0
        cluster.kindling("node", "status", worker.name, exit=1)
        reported(cluster.kindling, full, arguments=add_viewer(cluster, "on-call"))

        verdict = cluster.kindling.json("node", "restart", "kubelet", worker.name)["verdict"]
        assert (causes(verdict["earlier"]), verdict["caused"]) == ([full], [])

        assert "delete" in finding["remedy"]
        kubectl("exec", "db-0", "--", "rm", "/data/file")
        cluster.kindling("status")
        delete_database(kubectl)


def test_dead_dns_server(cluster):
    def responds():
        return {metric(node, "kindling_dns_server_up", server=DNS_SERVER) for node in cluster.nodes}

    eventually(lambda: responds() == {1})
    cluster.dns_server.stop()
    finding = reported(cluster.kindling, *(("dns-server-unreachable", node.name) for node in cluster.nodes))
    assert DNS_SERVER in finding["what"] and "start the DNS server" in finding["remedy"]
    assert responds() == {0}
    cluster.dns_server.start()
    cluster.wait_until_healthy()


def test_stopped_boot_phase(cluster):
    node = cluster.control_planes[0]
    faults.stop_boot_at_the_fence(node)
    finding = reported(cluster.kindling, ("node-fault", node.name))
    assert "this node is fenced" in finding["what"]
    assert metric(node, "kindling_agent_state", state="failed") == 1
    follow(cluster, finding, "kindling restore --undo")
    cluster.kindling("status")


def test_restore_fails_if_a_local_volume_is_gone(cluster, kubectl, tmp_path):
    lost = ("volume-lost", cluster.workers[0].name)
    start_database(kubectl)
    cluster.kindling("snapshot", "fetch", tmp_path / "a.db")
    delete_database(kubectl)

    verdict = cluster.kindling.json("restore", tmp_path / "a.db", "--yes", exit=1)["verdict"]
    assert causes(verdict["caused"]) == [lost]
    follow(cluster, reported(cluster.kindling, lost), "kubectl")
    wait_for_database(kubectl)
    cluster.kindling("status")
    delete_database(kubectl)


def test_crash_looping_kubelet(cluster):
    worker = cluster.workers[0]
    faults.crash_kubelet(worker)
    finding = reported(cluster.kindling, ("restart-loop", worker.name))
    assert "cpu_manager_state" in finding["what"]
    assert metric(worker, "kindling_unit_restarts", unit="kubelet.service") > 1
    for _ in range(12):
        cluster.kindling("node", "status", worker.name, exit=1)
    cluster.kindling("node", "restart", "kubelet", worker.name, exit=1)

    follow(cluster, finding, "kindling reboot")
    cluster.kindling("status")


def test_pod_claims_the_port_of_the_node_api(cluster, kubectl):
    worker = cluster.workers[0]
    kubectl.apply(pod("greedy", pod_spec(container={"ports": [{"containerPort": 8080, "hostPort": NODE_API_PORT}]})))
    finding = reported(cluster.kindling, ("port-claimed", worker.name))
    assert f"{kubectl.namespace}/greedy" in finding["about"] + finding["what"]
    follow(cluster, finding, "kubectl")
    cluster.wait_until_healthy()
