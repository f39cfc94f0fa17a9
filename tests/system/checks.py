"""What must hold after every scenario on nspawn containers. The expected nodes are those of the cluster file."""

import json
import os
import re
from concurrent.futures import ThreadPoolExecutor

import etcd
from cluster import RUNTIME
from commands import ROOT, retry, run
from workloads import is_ready

# One request of ten may be lost. With half of cluster DNS out of reach, half of them are.
REQUESTS, MIN_RESPONSES = 10, 9


def names(nodes):
    return sorted(node.name for node in nodes)


def assert_working(cluster, etcd_version=None):
    retry(lambda: assert_nodes_ready(cluster), 300)
    assert_versions(cluster)
    retry(lambda: assert_members(cluster))
    retry(lambda: assert_etcd_version(cluster, etcd_version), 15)
    retry(lambda: cluster_uid(cluster), 60)
    retry(lambda: vip_owner(cluster), 30)
    retry(lambda: cluster.kubectl_at(cluster.endpoint)("get", "--raw=/readyz"), 30)
    assert_pod_network(cluster)
    for_each(cluster.kubernetes_nodes, lambda node: retry(lambda: assert_streams(node), 60))
    if len(cluster.kubernetes_nodes) > 1:
        retry(lambda: assert_dns_is_spread(cluster))


def for_each(nodes, action):
    """Runs `action` for all nodes at once, and returns the results."""
    with ThreadPoolExecutor(len(nodes)) as pool:
        return list(pool.map(action, nodes))


def assert_nodes_ready(cluster, without=None):
    def addresses(item):
        return [address["address"] for address in item["status"].get("addresses", []) if address["type"] == "InternalIP"]

    found = {item["metadata"]["name"]: (addresses(item), is_ready(item)) for item in cluster.kubectl.items("nodes")}
    assert found == {node.name: (node.addresses, True) for node in cluster.kubernetes_nodes if node != without}


def assert_versions(cluster):
    """The test runs on the Kubernetes and the runtime that were selected."""
    runtime = "cri-o://" if RUNTIME == "crio" else f"{RUNTIME}://"
    if containerd := re.fullmatch(r"v(\d.*)", os.environ.get("CONTAINERD", "")):
        runtime = f"containerd://v?{containerd[1]}"
    for item in cluster.kubectl.items("nodes"):
        info = item["status"]["nodeInfo"]
        assert info["kubeletVersion"] == cluster.image.kubernetes and re.match(runtime, info["containerRuntimeVersion"])


def assert_members(cluster, without=None):
    members = [node for node in cluster.etcd_members if node != without]
    for member in members:
        assert etcd.member_names(member) == names(members)
    labelled = cluster.kubectl.names("nodes", "--selector=node-role.kubernetes.io/control-plane")
    assert labelled == {node.name for node in cluster.control_planes if node != without}


def assert_etcd_version(cluster, version=None):
    """By default, each member runs the version that kubeadm specifies."""
    assert {etcd.version(member) for member in cluster.etcd_members} == {version or cluster.image.etcd_version}


def cluster_uid(cluster):
    uids = {node.kubectl.json("get", "namespace", "kube-system")["metadata"]["uid"] for node in cluster.control_planes}
    assert len(uids) == 1, "the API servers belong to different clusters"
    return uids.pop()


def has_vip(node, prefix_length="32"):
    return f"inet {node.cluster.vip}/{prefix_length}" in run("ip", "-netns", node.network, "-4", "-oneline", "address").stdout


def vip_owner(cluster):
    owners = [node for node in cluster.vip_candidates if has_vip(node)]
    assert len(owners) == 1, f"the VIP is on {names(owners)}"
    return owners[0]


def assert_pod_network(cluster):
    """Starts a web server on every node, behind the Service `web`. Each responds with its node's name."""
    workload = (ROOT / "tests/lib/workload.yaml").read_text()
    # The image has no container images for CRI-O.
    workload = workload.replace("imagePullPolicy: Never", "imagePullPolicy: IfNotPresent") if RUNTIME == "crio" else workload
    retry(lambda: cluster.kubectl.apply(workload), 60)
    for_each(cluster.kubernetes_nodes, lambda node: retry(lambda: assert_service_reaches_another_node(node), 240))
    retry(lambda: assert_one_web_pod_on_each_node(cluster))


def running_pods(kubectl, *selectors):
    pods = kubectl.items("pods", *selectors)
    return [pod for pod in pods if pod["status"]["phase"] == "Running" and "deletionTimestamp" not in pod["metadata"]]


def assert_one_web_pod_on_each_node(cluster):
    pods = running_pods(cluster.kubectl, "--selector=app=web")
    assert sorted(pod["spec"]["nodeName"] for pod in pods) == names(cluster.kubernetes_nodes)


def web_pod(node):
    pods = running_pods(node.cluster.kubectl, "--selector=app=web", f"--field-selector=spec.nodeName={node.name}")
    assert len(pods) == 1, f"{node.name} runs {len(pods)} web pods"
    return pods[0]["metadata"]["name"]


def in_web_pod(node, script):
    return node.cluster.kubectl.exec(web_pod(node), script).stdout


def assert_service_reaches_another_node(node):
    """Tests cluster DNS, the Service and the network between the nodes in one."""
    responses = in_web_pod(node, f"for n in $(seq {REQUESTS}); do timeout 5 wget -qO- http://web/; done; true").split()
    assert len(responses) >= MIN_RESPONSES and (set(responses) - {node.name} or node.cluster.kubernetes_nodes == [node])


def assert_streams(node):
    """logs, attach and port-forward pass through the node's kubelet."""
    kubectl, pod, line = node.cluster.kubectl, web_pod(node), f"{node.name} is here"
    assert kubectl("logs", "--tail=1", pod, timeout=15).stdout.strip() == line
    with kubectl.started("attach", pod) as attach:
        attach.read_until(line)
    with kubectl.started("port-forward", pod, ":80") as forward:
        address = forward.read_until(r"127\.0\.0\.1:\d+")[0]
        response = run("nsenter", f"--net={kubectl.network}", "curl", "-sS", "--noproxy", "*", "--max-time", 5, f"http://{address}/")
        assert response.stdout.strip() == node.name


def assert_dns_is_spread(cluster):
    pods = running_pods(cluster.kubectl.in_namespace("kube-system"), "--selector=k8s-app=kube-dns")
    assert len({pod["spec"]["nodeName"] for pod in pods}) == 2


def assert_second_run_changes_nothing(nodes):
    for node in nodes:
        # A Node can be Ready before its agent has finished.
        node.run("kindling", "status", "--wait=120")
        node.run("systemctl", "restart", "kindling.service")
        status = json.loads(node.run("kindling", "status", "--wait=120", "--json").stdout)
        assert status["state"] == "done" and {step["state"] for step in status["steps"]} == {"unchanged"}


def cordoned(cluster):
    return {item["metadata"]["name"] for item in cluster.kubectl.items("nodes") if item["spec"].get("unschedulable")}


def assert_restored(cluster, kept, lost):
    """Of these two ConfigMaps, the cluster has only the first."""

    def check():
        assert cluster.kubectl.names("configmaps") & {kept, lost} == {kept}

    retry(check, 60)
