"""What a node's first boot leaves behind, and what a power cut of all nodes changes."""

import re
import resource
import time

import pytest
from checks import assert_nodes_ready, assert_pod_network, assert_streams, in_web_pod
from cluster import RUNTIME
from commands import ROOT, eventually, retry, run
from workloads import workload
from workstation import read_toml

pytestmark = [pytest.mark.consumes_cluster, pytest.mark.timeout(2 * 3600)]

OPEN_FILES = 1048576
# These steps wait for the cluster, follow its pods, or remove what cloud-init reads from the seed again at each boot.
REPEATED_STEPS = {"ready", "dns", "dns-spread", "scrub"}


def cut_power_during_kubeadm_init(cluster):
    first = cluster.control_planes[0]
    with cluster.kindling.started(*cluster.up_command):
        first.wait_for_console(r"\] init: waiting: running kubeadm init", 240)
        time.sleep(4)
        assert "] init: done" not in first.console, "the power cut comes too late to show anything"
    cluster.up("--power-cycle")
    assert "rerunning an interrupted kubeadm init" in first.console


def check_nodes(cluster):
    retry(lambda: assert_nodes_ready(cluster), 600)
    assert_pod_network(cluster)
    for node in cluster.kubernetes_nodes:
        retry(lambda node=node: assert_streams(node), 150)


def check_first_boot(cluster, open_files):
    check_nodes(cluster)
    assert cluster.kubectl.names("nodes", "--selector=zone=a") == {cluster.kubernetes_nodes[-1].name}
    assert cluster.kubectl.names("nodes", f"--selector=kindling/image!={cluster.image.version}") == set()
    for node in cluster.kubernetes_nodes:
        assert int(in_web_pod(node, "ulimit -n")) >= open_files
    # This pod mounts only /opt/cni/bin.
    cluster.kubectl.in_namespace("kube-system").apply((ROOT / "tests/lib/cni-plugins.yaml").read_text())
    cluster.kubectl("wait", "--namespace=kube-system", "pod/cni-plugins", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=300s")
    cluster.kubectl("delete", "--namespace=kube-system", "pod/cni-plugins")


def check_power_cut(cluster):
    def steps(node):
        return re.findall(r"kindling\[[1-9]\d*/\d+\] ([a-z-]+): (\w+)", node.console)

    earlier = {node: len(steps(node)) for node in cluster.nodes}
    cluster.up("--power-cycle", "--timeout", 3600)
    check_nodes(cluster)
    for node, count in earlier.items():
        again = steps(node)[count:]
        assert again and {step for step, state in again if state in ("started", "done")} <= REPEATED_STEPS
    cluster.wait_until_healthy(1200)


def assert_no_secret_stays(cluster):
    """The token and the private keys are only where Kubernetes has them. etcd's data belongs to the cluster."""
    secrets = read_toml(cluster.kindling.secrets_file)
    keys = [line for name, text in secrets["pki"].items() if name.endswith("_key") for line in text.splitlines() if len(line) > 40]
    patterns = "\n".join([secrets["token"]["value"].partition(".")[2], *keys])
    grep = ["grep", "-rlaF", "--file=-", *(f"--exclude-dir={name}" for name in ("containerd", "docker", "etcd")), "upper", "var"]
    found = {file for node in cluster.nodes for file in run(*grep, input=patterns, cwd=node.directory, exit=None).stdout.split()}
    expected = {file for file in found if re.match(r"upper/etc/kubernetes/(pki/|[a-z-]*\.conf$)|var/lib/kubelet/pki/", file)}
    assert found == expected and "upper/etc/kubernetes/pki/ca.key" in found


@pytest.mark.topology("demo-load-balancer", boot=cut_power_during_kubeadm_init)
def test_containers_keep_no_secret_and_repeat_no_step(cluster):
    # Containers inherit the host's hard limit.
    check_first_boot(cluster, min(OPEN_FILES, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    retry(lambda: assert_no_secret_stays(cluster), 30)
    check_power_cut(cluster)
    retry(lambda: assert_no_secret_stays(cluster), 30)
    cluster.workers[0].power("off")
    eventually(lambda: re.search("(?m)^w1: the Node is not Ready", cluster.kindling("status", exit=1).stdout), 240)
    cluster.kindling("report", "--state", cluster.state, "--out", "report.html")


@pytest.mark.topology("demo-single", driver="qemu", boot=lambda cluster: cluster.up("--timeout", 3600))
def test_vm_verifies_its_root_confines_containers_and_repeats_no_step(cluster):
    (item,), (node,) = cluster.kubectl.items("nodes"), cluster.nodes
    check_first_boot(cluster, OPEN_FILES)
    assert item["metadata"]["annotations"]["kindling/root-hash"] == cluster.image.root_hash
    assert item["status"]["nodeInfo"]["containerRuntimeVersion"].startswith(f"{RUNTIME}://")
    profile = "docker-default" if RUNTIME == "docker" else "cri-containerd.apparmor.d"
    assert in_web_pod(node, "cat /proc/1/attr/current").strip() == f"{profile} (enforce)"
    cluster.kubectl.apply(workload("Deployment", "tolerates-nothing"))
    cluster.kubectl("rollout", "status", "deployment/tolerates-nothing", "--timeout=900s")
    check_power_cut(cluster)
