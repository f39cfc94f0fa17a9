"""An upgrade harms no cluster: it follows only signed orders, waits for workloads, and stops at the first node that it breaks."""

import json
import time
from datetime import UTC, datetime, timedelta

import images
import pytest
import upgrades
from checks import cordoned
from commands import ROOT, assert_matches, eventually, need_packages, retry, run
from upgrades import nodes_in_state, rollout, upgrade
from workloads import disruption_budget, pod, pod_spec

PUBLISHER = ROOT / "build/publisher"
GPG = ["gpg1", "--homedir", PUBLISHER, "--batch", "--quiet"]


def bake_with_publisher_key(*arguments, **options):
    key = PUBLISHER / "key.gpg"
    need_packages("gpg1:gnupg1")
    if not key.exists():
        PUBLISHER.mkdir(mode=0o700, parents=True, exist_ok=True)
        run(*GPG, "--gen-key", input="Key-Type: RSA\nKey-Length: 2048\nName-Email: publisher@keys.example\n")
        run(*GPG, "--output", key, "--export")
    return images.bake(*arguments, PUBLISHER_KEY=str(key), **options)


pytestmark = [pytest.mark.topology("single-two-workers", bake=bake_with_publisher_key), pytest.mark.timeout(2 * upgrades.TIMEOUT_SECONDS)]


@pytest.fixture
def image(cluster):
    """The next image, with a signed update."""
    image = cluster.image.successor()
    run(*GPG, "--yes", "--detach-sign", "--output", image.update / "SHA256SUMS.gpg", image.update / "SHA256SUMS")
    return image


def end_rollout(cluster):
    cluster.kindling("rollout", "abort")
    upgrades.watch(cluster, "aborted")


def test_unsigned_update_is_refused(cluster, image):
    (image.update / "SHA256SUMS.gpg").unlink()
    upgrade(cluster, image.update, "--yes", prints="^stopped: master1: the update is not signed", exit=1)
    end_rollout(cluster)


def annotate_as_flannel(node, key, value, **options):
    """Writes through nodes/status, as the flannel token on every worker can."""
    cluster, patch = node.cluster, json.dumps({"metadata": {"annotations": {key: value}}})
    token = cluster.kubectl("create", "token", "flannel", "--namespace=kube-flannel").stdout.strip()
    request = ["--fail-with-body", "--request", "PATCH", "--header", "Content-Type: application/merge-patch+json", "--data", patch]
    access = ["--cacert", cluster.workers[0].path("/etc/kubernetes/pki/ca.crt"), "--config", "-"]
    url = f"https://{cluster.endpoint}/api/v1/nodes/{node.name}/status"
    return cluster.curl(*access, *request, url, input=f'header = "Authorization: Bearer {token}"', **options).stdout


def test_webhook_that_rejects_node_changes_is_reported_and_an_abort_finishes(cluster, image):
    cluster.kubectl.apply(pod("protected", pod_spec(nodeName="master1")), disruption_budget("protected"))
    with cluster.kindling.started("upgrade", image.update, "--yes") as command:
        eventually(lambda: "cannot evict default/protected" in str(rollout(cluster).get("message")), 600)
        with upgrades.node_changes_rejected(cluster):
            cluster.kindling("rollout", "abort")
            eventually(lambda: "nodes.kindling.test" in str(rollout(cluster).get("message")), 60)
            assert_matches(command.finish(), "^aborted; .*kubectl uncordon master1")
    cluster.kubectl("delete", "poddisruptionbudget/protected", "pod/protected")
    retry(lambda: cluster.kubectl("uncordon", "master1"), 20)


def forge_orders(cluster, image):
    """Neither flannel's token nor a writer of the plan can make a node act. The closed window keeps the upgrade running."""
    system, first, worker = cluster.kubectl.in_namespace("kube-system"), cluster.control_planes[0], cluster.workers[0]
    window = "-".join(f"{datetime.now(UTC) + timedelta(hours=hours):%H}:00" for hours in (6, 7))
    with cluster.kindling.started("upgrade", image.update, "--yes", "--window", window) as command:
        eventually(lambda: len(nodes_in_state(cluster, "staged")) == len(cluster.nodes), 600)
        plan = json.loads(system.json("get", "configmap", "kindling-upgrade")["data"]["plan"])
        order = json.dumps({"plan": plan["id"], "attempt": 1, "task": "boot", "since": int(time.time())})
        assert "kindling-node-metadata" in annotate_as_flannel(worker, "kindling/turn", order, exit=22)
        assert "kindling-node-metadata" in annotate_as_flannel(first, "kindling/upgrade", "{}", exit=22)
        annotate_as_flannel(worker, "example.test/other", "1")

        cluster.kubectl("delete", "validatingadmissionpolicybinding", "kindling-node-metadata")
        runs = [upgrades.agent_runs(node) for node in cluster.nodes]
        for node in cluster.nodes:
            retry(lambda node=node: annotate_as_flannel(node, "kindling/turn", order), 20)
            eventually(lambda: not upgrades.tasks(cluster), 30)
        annotate_as_flannel(first, "kindling/snapshot-wanted", "yes")
        assert "no snapshot is due" in first.run("kindling", "snapshot", "now", "--if-due").output
        cluster.kubectl("annotate", "node", first.name, "kindling/snapshot-wanted-")

        del plan["windows"]
        system("patch", "configmap", "kindling-upgrade", "--type=merge", "--patch", json.dumps({"data": {"plan": json.dumps(plan)}}))
        assert_matches(command.finish(exit=1), "^stopped: .*the upgrade plan does not match its signature")
    assert "the stored upgrade plan does not match its signature" in cluster.kindling("rollout", "resume", exit=78).output
    assert [upgrades.agent_runs(node) for node in cluster.nodes] == runs and cordoned(cluster) == set()


class Flannel:
    """flannel reads its configuration only when it starts, so a fault appears at each node's next boot."""

    def __init__(self, cluster):
        self.kubectl = cluster.kubectl.in_namespace("kube-flannel")
        self.original = self.kubectl.json("get", "configmap", "kube-flannel-cfg")["data"]["net-conf.json"]

    def configure(self, text):
        self.kubectl("patch", "configmap", "kube-flannel-cfg", "--type=merge", "--patch", json.dumps({"data": {"net-conf.json": text}}))

    def repair(self):
        self.configure(self.original)
        self.kubectl("delete", "pod", "--field-selector=spec.nodeName=master1")
        self.kubectl("rollout", "status", "daemonset/kube-flannel-ds", "--timeout=120s")


def assert_first_node_is_reverted(cluster):
    assert rollout(cluster)["reason"] == "health-check-failed" and nodes_in_state(cluster, "reverted") == {"master1"}
    upgrades.assert_all_run(cluster, cluster.image)
    assert cordoned(cluster) == {"master1"}


def break_pod_network(cluster, image):
    flannel, first = Flannel(cluster), cluster.control_planes[0]
    cluster.kubectl("apply", "--filename", ROOT / "tests/lib/crashing.yaml")
    cluster.kubectl("wait", "daemonset/crashing", f"--for=jsonpath={{.status.currentNumberScheduled}}={len(cluster.nodes)}")
    flannel.configure("x")
    stopped = "^stopped: master1: unhealthy .*DaemonSet kube-flannel/kube-flannel-ds is not ready"
    output = upgrade(cluster, image.update, "--yes", "--health-timeout", "1m", prints=stopped, exit=1)
    assert "warning: DaemonSet default/crashing is already unhealthy" in output
    assert_first_node_is_reverted(cluster)
    flannel.repair()

    # With another port, flannel is ready. Only the probe pod can find this fault.
    configuration = json.loads(flannel.original)
    configuration["Backend"]["Port"] = 8473
    flannel.configure(json.dumps(configuration))
    stopped = "^stopped: master1: unhealthy .* with the new image: a new pod has not reached cluster DNS"
    upgrades.resume(cluster, image, prints=stopped, exit=1)
    # flanneld keeps an existing device unless its configuration names a different port.
    eventually(lambda: first.run("ip", "link", "delete", "flannel.1"))
    assert_first_node_is_reverted(cluster)
    flannel.repair()


def resume_with_a_failing_worker(cluster, image):
    first, second = cluster.workers
    second.run("systemctl", "stop", "kindling-upgrade.timer", "kindling-upgrade.service")
    with cluster.kindling.started("rollout", "resume", image.update) as command:
        # The command wakes a worker whose timer is stopped.
        eventually(lambda: int(second.run("systemctl", "show", "--property=MainPID", "--value", "kindling-upgrade").stdout), 60)
        second.run("systemctl", "start", "kindling-upgrade.timer")
        command.read_until(f"{first.name}: (rebooting|retrying|running the new)")
        cluster.kindling("rollout", "pause")
        eventually(lambda: first.name in nodes_in_state(cluster, "upgraded"), 300)
        first.run("systemctl", "stop", "kubelet")
        cluster.kubectl("wait", f"node/{first.name}", "--for=condition=Ready=Unknown", "--timeout=120s")
        cluster.kindling("rollout", "resume")
        eventually(lambda: f"{first.name} runs the new image and is not Ready" in str(rollout(cluster).get("message")), 60)
        assert nodes_in_state(cluster, "staged") == {second.name}
        first.run("systemctl", "start", "kubelet")
        command.finish()
    upgrades.assert_all_run(cluster, image)
    assert cordoned(cluster) == cluster.kubectl.names("pods", "--namespace=kube-system", "--selector=kindling/probe") == set()
    cluster.kubectl("get", "configmap", "kindling-addons", "--namespace=kube-system")


@pytest.mark.consumes_cluster
def test_upgrade_refuses_forged_orders_stops_at_each_harmed_node_and_is_rolled_back_in_part(cluster, image):
    forge_orders(cluster, image)
    break_pod_network(cluster, image)
    resume_with_a_failing_worker(cluster, image)

    first, second = cluster.workers
    first.power("off")
    (second.directory / f"boot/EFI/Linux/kindling_{cluster.image.version}.efi").unlink()
    left = r"node1 \(the node is not responding\), node2 \(image .* is not in the inactive slot"
    upgrade(cluster, "rollback", "--yes", prints=f"^done; not rolled back: {left}")
    assert upgrades.running_image(cluster.control_planes[0]) == cluster.image.version and cordoned(cluster) == set()
