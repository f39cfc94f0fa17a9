"""The operator's manifests, a pod network other than the add-on, and the keys that common add-ons need."""

import base64
import json
import os

import pytest
import scenarios
from changes import apply, assert_no_difference
from commands import assert_matches, eventually
from workloads import config_map, pod, pod_spec
from workstation import set_keys

OPEN_METRICS = {"etcd": "0.0.0.0", "kube_proxy": "0.0.0.0"}
CRD = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.kindling.test}
spec:
  group: kindling.test
  names: {kind: Widget, plural: widgets}
  scope: Cluster
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, description: "%s"}}}
---
{apiVersion: kindling.test/v1, kind: Widget, metadata: {name: first}}
"""
SCHEDULER = """
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
clientConnection: {kubeconfig: /etc/kubernetes/scheduler.conf}
profiles: [{schedulerName: default-scheduler}, {schedulerName: second}]
"""
RUNTIME_HANDLER = """
[plugins."io.containerd.%s".containerd.runtimes.second]
runtime_type = "io.containerd.runc.v2"
options.SystemdCgroup = true
"""


def write_config_maps(cluster, file, **values):
    documents = [json.dumps(config_map(name, value=str(value))) for name, value in values.items()]
    (cluster.directory / file).write_text("".join(f"---\n{document}\n" for document in documents))


def values(cluster):
    items = cluster.kubectl.items("configmaps")
    return {item["metadata"]["name"]: item["data"]["value"] for item in items if "value" in item.get("data", {})}


def proxy_mode(cluster, **options):
    return cluster.curl("--fail", f"http://{cluster.workers[0].address}:10249/proxyMode", **options).output


def boot_with_manifests(cluster):
    flannel = (cluster.image.directory / "tree/usr/share/kindling/addons/flannel.yaml").read_text()
    flannel = flannel.replace("@PODS@", "10.244.0.0/16").replace("@FLANNEL_BACKEND@", '{"Type": "host-gw"}')
    (cluster.directory / "network.yaml").write_text(flannel)
    # This CRD is too large for a client-side apply, and hardly compresses.
    (cluster.directory / "crd.yaml").write_text(CRD % base64.b64encode(os.urandom(750_000)).decode())
    write_config_maps(cluster, "once.yaml", once=1)
    write_config_maps(cluster, "sync.yaml", synced=1, moved=1, removed=1)
    manifests = [{"source": "crd.yaml", "mode": "sync"}, {"source": "network.yaml"}, {"source": "once.yaml"}]
    cluster.kindling.set({"addons": [], "manifests": [*manifests, {"source": "sync.yaml", "mode": "sync"}], "metrics": OPEN_METRICS})
    cluster.kindling("render")
    cluster.up()


pytestmark = pytest.mark.topology("single", boot=boot_with_manifests)


def test_cluster_bootstraps_with_its_manifests_and_open_metrics_ports(cluster):
    scenarios.check_bootstrap(cluster)
    assert cluster.kubectl.names("widgets") == {"first"}
    assert values(cluster) == dict.fromkeys(["moved", "once", "removed", "synced"], "1")
    assert_matches(cluster.curl("--fail", f"http://{cluster.etcd_members[0].address}:2381/metrics").stdout, "^etcd_server_has_leader 1")
    assert proxy_mode(cluster) == "iptables"
    assert_no_difference(cluster)


def test_only_synchronized_manifests_follow_the_file_and_an_invalid_one_deletes_nothing(cluster):
    kindling, manifests = cluster.kindling, cluster.file["manifests"]
    cluster.kubectl("patch", "configmap", "once", "synced", "--patch", '{"data": {"value": "manual"}}')
    # The service synchronizes when it starts, which saves a wait of five minutes.
    kindling("node", "restart", "kindling-controller", cluster.control_planes[0].name)
    eventually(lambda: values(cluster) == {"moved": "1", "once": "manual", "removed": "1", "synced": "1"}, 90)

    write_config_maps(cluster, "once.yaml", once=2)
    write_config_maps(cluster, "sync.yaml", synced=2)
    write_config_maps(cluster, "added.yaml", moved=2)
    manifests[0]["source"] = "added.yaml"
    kindling.set({"manifests": manifests})
    assert "once.yaml has been edited" in kindling("apply", "--yes", exit=78).output
    manifests[2]["mode"] = "once"
    apply(cluster, {"manifests": manifests}, "manifests.sync.yaml.sha256", 'the mode is "once"')
    assert values(cluster) == (expected := {"moved": "2", "once": "manual", "synced": "2"})
    # The removed manifest has left only its CRD.
    assert cluster.kubectl.names("widgets") == set()

    write_config_maps(cluster, "sync.yaml", Invalid_Name=3)
    assert_matches(kindling("apply", "--yes", "--health-timeout", "1m", exit=1).output, "^stopped: .*manifest sync.yaml: .*Invalid_Name")
    assert values(cluster) == expected
    write_config_maps(cluster, "sync.yaml", synced=3)
    apply(cluster, {}, "applied manifests: differs in sync.yaml")
    assert values(cluster) == expected | {"synced": "3"}


def test_kube_proxy_is_reconfigured_removed_and_installed_again(cluster):
    kubectl = cluster.kubectl.in_namespace("kube-system")
    settings = {"kube_proxy.strict_arp": True, "metrics.kube_proxy": None}
    apply(cluster, settings, "kube-proxy: differs in ipvs.strictARP, metricsBindAddress")
    kubectl("rollout", "status", "daemonset/kube-proxy", "--timeout=120s")
    assert "Failed to connect" in proxy_mode(cluster, exit=7)
    apply(cluster, {"kube_proxy": {"enabled": False}}, "proxy.disabled")
    assert "kube-proxy" not in kubectl.names("daemonsets")
    apply(cluster, {"kube_proxy": None, "metrics": OPEN_METRICS}, "kube-proxy: differs in enabled")
    assert eventually(lambda: proxy_mode(cluster)) == "iptables"


def test_sysctl_runtime_handler_and_component_files_take_effect(cluster):
    worker, token = cluster.workers[0], "canary-static-token"
    # containerd 1 and 2 name the plugin differently.
    plugins = ["grpc.v1.cri", "cri.v1.runtime"]
    for plugin in plugins:
        (cluster.directory / f"{plugin}.toml").write_text(RUNTIME_HANDLER % plugin)
    (cluster.directory / "scheduler.yaml").write_text(SCHEDULER)
    set_keys(cluster.kindling.secrets_file, {"files": {"tokens.csv": f"{token},robot,1"}})
    settings = {
        "files": [{"source": "scheduler.yaml"}, {"name": "tokens.csv", "secret": True}],
        "scheduler_args.config": "/etc/kubernetes/files/scheduler.yaml",
        "api_server_args.token-auth-file": "/etc/kubernetes/files/tokens.csv",
        f"nodes.{worker.name}.sysctls.net.ipv4.ip_local_port_range": "33000 60000",
        f"nodes.{worker.name}.containerd": [{"source": f"{plugin}.toml"} for plugin in plugins],
    }
    apply(cluster, settings, "files.tokens.csv: changed", "reboot +sysctls.net.ipv4.ip_local_port_range", "restart +containerd")

    assert worker.run("cat", "/proc/sys/net/ipv4/ip_local_port_range").stdout.split() == ["33000", "60000"]
    response = cluster.curl("--insecure", "--header", f"Authorization: Bearer {token}", f"https://{cluster.endpoint}/api/v1/nodes")
    assert_matches(response.stdout, "User .*robot")
    runtime_class = "{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: second}, handler: second}"
    spec = pod_spec("true", restartPolicy="Never", schedulerName="second", runtimeClassName="second")
    cluster.kubectl.apply(runtime_class, pod("second", spec))
    cluster.kubectl("wait", "pod/second", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=120s")
    cluster.kubectl("delete", "pod/second")


@pytest.mark.topology("single", settings={"addons": [], "kube_proxy.enabled": False, "cloud_provider": "external"})
def test_agents_finish_without_a_pod_network_and_kube_proxy_and_take_a_manifest(unstarted):
    cluster = unstarted
    cluster.up("--prepare")
    cluster.power("on", cluster.nodes)
    for node in cluster.nodes:
        node.wait_for_console(r"\] scrub: done", 600)
    assert cluster.kubectl.names("daemonsets", "--all-namespaces") == set()
    taints = cluster.kubectl.json("get", "node", cluster.workers[0].name)["spec"]["taints"]
    assert "node.cloudprovider.kubernetes.io/uninitialized" in {taint["key"] for taint in taints}

    write_config_maps(cluster, "direct.yaml", direct=1)
    cluster.kindling.set({"manifests": [{"source": "direct.yaml"}]})
    cluster.kindling("apply", "--direct", cluster.control_planes[0].name, "--yes")
    eventually(lambda: values(cluster) == {"direct": "1"}, 90)
