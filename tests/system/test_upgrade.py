"""Upgrades that succeed: of the image alone, and to the next minor version of Kubernetes."""

import json
import re
import shutil
import time
from itertools import pairwise
from pathlib import Path

import etcd
import pytest
import scenarios
import upgrades
from cluster import RUNTIME
from commands import eventually, sampled
from hardening import assert_hardened
from registry import boot_with_registry
from upgrades import PREVIOUS, minor, numbers, upgrade, upgraded_to

pytestmark = pytest.mark.timeout(2 * upgrades.TIMEOUT_SECONDS)

# The patch release that etcd needs before the next minor version. From etcd's upgrade guides, not from the product.
ETCD_STEPPING_STONES = {(3, 5): (3, 5, 26), (3, 6): (3, 6, 11)}
OUTAGE_SECONDS = 5


def upgrade_with_power_cut(cluster, image):
    """The worker loses power after it has staged the image, and must still have it then."""
    worker, previous = cluster.workers[0], cluster.image
    changes_etcd = minor(previous.etcd_version) != minor(image.etcd_version)

    def etcd_versions():
        return [numbers(etcd.version(member)) for member in cluster.etcd_members]

    with upgraded_to(cluster, image) as figures, sampled(etcd_versions) as samples:
        with cluster.kindling.started("upgrade", image.update, "--yes") as command:
            command.read_until(f"{worker.name}: image staged")
            worker.power("off")
            worker.power("on")
            command.finish()

    assert cluster.file["kubernetes"] == image.kubernetes
    for node in cluster.control_planes:
        assert not re.search("Mov(ed|ing) new manifest", node.path("/var/log/kindling/kubeadm.log").read_text())
    if len(cluster.control_planes) == 1:
        outages = [silence for silence in figures["reads"]["silences"] if float(silence.split()[1]) >= OUTAGE_SECONDS]
        assert len(outages) <= 1 + changes_etcd
    if changes_etcd:
        old = minor(previous.etcd_version)
        before_first_new = [versions for versions in filter(None, samples) if max(versions)[:2] == old][-1]
        assert min(before_first_new) >= ETCD_STEPPING_STONES[old]


@pytest.mark.topology("single")
def test_damaged_update_is_refused_by_the_workstation_and_by_a_node(cluster):
    image, damaged, first = cluster.image.successor(), cluster.work / "damaged", cluster.control_planes[0]
    shutil.copytree(image.update, damaged, copy_function=lambda source, link: Path(link).symlink_to(source))
    (kernel,) = damaged.glob("*.efi")
    kernel.unlink()
    kernel.write_text("another")
    before = cluster.kindling("rollout", "history").stdout
    for option in ("--dry-run", "--yes"):
        upgrade(cluster, damaged, option, prints="efi does not match its checksum", exit=78)
    assert cluster.kindling("rollout", "history").stdout == before

    upgrades.upgrade_from_server(cluster, damaged, prints=f"stopped: {first.name}: .*efi has changed since the upgrade started", exit=1)
    scenarios.assert_nothing_is_staged(first)
    cluster.kindling("rollout", "abort")
    upgrades.watch(cluster, "aborted")
    shutil.copy(image.update / kernel.name, kernel)
    upgrade(cluster, damaged, "--dry-run", prints="dry run")


@pytest.mark.topology("single")
@pytest.mark.consumes_cluster
def test_image_upgrade(cluster):
    upgrade_with_power_cut(cluster, cluster.image.successor())


def minor_upgrade(name, old, new):
    return pytest.param(new, id=name, marks=pytest.mark.topology("single", kubernetes=old))


@pytest.mark.parametrize(
    "version",
    [
        minor_upgrade("etcd-3.6", "v1.33.4", "v1.34.3"),
        minor_upgrade("default", PREVIOUS, None),
        minor_upgrade("newest", "v1.37.4", "v1.38.0"),
    ],
)
@pytest.mark.consumes_cluster
def test_minor_upgrade(cluster, version):
    upgrade_with_power_cut(cluster, cluster.image.successor(version))
    assert_hardened(cluster)


@pytest.mark.skipif(RUNTIME != "docker", reason="needs tests/lib/with-cri-dockerd")
@pytest.mark.topology("lecture", kubernetes="v1.32.3", boot=boot_with_registry)
@pytest.mark.consumes_cluster
def test_reference_topology_with_docker(cluster):
    scenarios.check_bootstrap_with_registry(cluster)
    scenarios.check_docker_settings(cluster)
    scenarios.restore_a_nodes_snapshot(cluster)
    upgrade_with_power_cut(cluster, cluster.image.successor("v1.33.4"))
    upgrades.assert_next_update_unpins(cluster)
    # Docker does not list these images.
    images = cluster.control_planes[0].run("ctr", "--namespace=k8s.io", "images", "list", "--quiet").stdout
    assert re.findall("/kube-apiserver:(.*)", images) == [cluster.image.kubernetes]


@pytest.mark.topology("single", kubernetes=PREVIOUS)
@pytest.mark.consumes_cluster
def test_upgrade_that_is_aborted_before_kubeadm_starts_again(cluster):
    image, previous = cluster.image.successor(), cluster.image
    with upgraded_to(cluster, image):
        with cluster.kindling.started("upgrade", image.update, "--yes", "--json") as command:
            command.read_until('"checking-health"')
            eventually(lambda: cluster.kindling("rollout", "abort"), 60)
            # The output has standard error too.
            assert json.loads(re.findall(r"(?m)^\{.*", command.finish())[-1])["state"] == "aborted"
        plan = cluster.kindling.json("upgrade", image.update, "--dry-run")
        assert (plan["from"], plan["refusals"]) == (previous.kubernetes, [])
        upgrade(cluster, image.update, "--yes")


@pytest.mark.topology("node-as-endpoint", kubernetes=PREVIOUS)
@pytest.mark.consumes_cluster
def test_minor_upgrade_succeeds_if_the_endpoint_is_one_of_three_nodes(cluster):
    def time_of_response():
        cluster.kubectl("get", "--raw=/readyz", "--request-timeout=10s")
        return time.monotonic()

    assert "the endpoint reaches only cp1" in cluster.kindling("check").output
    image = cluster.image.successor()
    start = time.monotonic()
    with sampled(time_of_response, 3) as responses:
        status = cluster.kindling.json_lines("upgrade", image.update, "--yes", timeout=upgrades.TIMEOUT_SECONDS)[-1]
    assert status["state"] == "done"
    # kubeadm waits 300 s for the endpoint. A reboot of the endpoint's node takes much less.
    assert max(later - earlier for earlier, later in pairwise([start, *filter(None, responses), time.monotonic()])) < 240
    assert cluster.kubectl.json("version")["serverVersion"]["gitVersion"] == image.kubernetes != cluster.image.kubernetes
    assert {node["status"]["nodeInfo"]["kubeletVersion"] for node in cluster.kubectl.items("nodes")} == {image.kubernetes}
    cluster.kindling("status")
