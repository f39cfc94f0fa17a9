"""Runs the Cilium recipe, with the images of tests/kubernetes/cilium."""

import re
import tomllib

import images
import pytest
import scenarios
import upgrades
from checks import in_web_pod, web_pod
from commands import ROOT, assert_matches, conda_program, eventually, run, script_output
from manual import blocks
from workloads import service

POLICY = """{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: web},
    spec: {podSelector: {matchLabels: {app: web}}, ingress: [{from: [{podSelector: {matchLabels: {access: granted}}}]}]}}"""


def cilium():
    return ROOT / script_output("tests/kubernetes/cilium")


def bake_with_cilium(*arguments, **options):
    return images.bake(*arguments, IMAGES=str(cilium() / "images"), **options)


def boot_with_cilium(cluster):
    # The recipe's flags, followed by those that turn off what has no image here: Envoy, and the generator of Hubble's certificates.
    values = [*re.findall(r"--set (\S+)", blocks("recipes", "Cilium")[0]), "envoy.enabled=false,l7Proxy=false,hubble.tls.enabled=false"]
    helm = [conda_program("helm", "kubernetes-helm", "4.2.0"), "template", "cilium", cilium() / "chart", "--namespace=kube-system"]
    chart = run(*helm, *(f"--set={value}" for value in values)).stdout
    # A container cannot have a capability that its host lacks.
    if "sys_resource" not in run("setpriv", "--dump").stdout:
        chart = re.sub(r"(?m)^ *- SYS_RESOURCE\n", "", chart)
    (cluster.directory / "cilium.yaml").write_text(chart)
    cluster.kindling.set(tomllib.loads(blocks("recipes", "Cilium", "toml")[0]))
    cluster.kindling("render")
    cluster.up()
    cluster.wait_until_healthy()


def connects(source, target):
    address = target.cluster.kubectl.json("get", "pod", web_pod(target))["status"]["podIP"]
    return target.name in in_web_pod(source, f"timeout 3 wget -qO- http://{address}/; true")


def check_traffic(cluster):
    kubectl, first, worker = cluster.kubectl, cluster.control_planes[0], cluster.workers[0]
    kubectl.apply(service("outside", "web", {"port": 80, "nodePort": 30084}, type="NodePort"))
    eventually(lambda: cluster.curl("--fail", f"http://{worker.address}:30084/"), 60)
    eventually(lambda: connects(first, worker), 60)
    kubectl.apply(POLICY)
    eventually(lambda: not connects(first, worker), 60)
    kubectl("label", "pod", web_pod(first), "access=granted")
    eventually(lambda: connects(first, worker), 60)
    assert not connects(worker, first)
    kubectl("label", "pod", web_pod(first), "access-")
    kubectl("delete", "networkpolicy/web", "service/outside")


@pytest.mark.topology("single-proxy", bake=bake_with_cilium, boot=boot_with_cilium)
@pytest.mark.consumes_cluster
@pytest.mark.timeout(2 * upgrades.TIMEOUT_SECONDS)
def test_cilium_replaces_kube_proxy_and_enforces_policies_also_after_an_upgrade(cluster):
    system, image = cluster.kubectl.in_namespace("kube-system"), cluster.image.successor()
    scenarios.check_bootstrap(cluster)
    assert system.names("daemonsets") == {"cilium"}
    assert_matches(system.exec("daemonset/cilium", "cilium-dbg status").stdout, "KubeProxyReplacement: +True")
    check_traffic(cluster)
    with upgrades.upgraded_to(cluster, image):
        upgrades.upgrade(cluster, image.update, "--yes")
    check_traffic(cluster)
