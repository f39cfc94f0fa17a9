"""A cluster of the previous release is upgraded to today's image, and rolls back.

RECORD=1 also saves what that release has stored and printed as fixtures; see tests/released/README.md.
"""

import os
import re
import shutil
from dataclasses import replace

import pytest
import recording
import upgrades
from changes import apply, assert_no_difference
from checks import assert_working
from commands import ROOT, assert_matches, eventually, run, script_output
from images import Image, kubectl_of
from secret_checks import assert_stored_with, create_secret, newest_key, read_secret
from snapshots import snapshots_of
from upgrades import PREVIOUS, upgraded_to

pytestmark = pytest.mark.timeout(3 * upgrades.TIMEOUT_SECONDS)

RELEASE = "a24548a8"
RECORD = os.environ.get("RECORD")


def bake_release(kubernetes, disk):
    variables = {"KUBERNETES_VERSION": kubernetes, "CONTAINERD": script_output("tests/kubernetes/containerd")}
    return Image(ROOT / script_output("tests/released/build", RELEASE, "--image", **variables) / "image", kubectl_of(kubernetes))


def boot_release(cluster):
    """Returns the release's `kindling`, which needs a route to the nodes."""
    released = replace(cluster.kindling, program=cluster.image.directory.with_name("kindling"))
    text = cluster.kindling.cluster_file.read_text()
    shutil.rmtree(cluster.directory)
    cluster.directory.mkdir()
    released("new", ".", "--example", "lecture")
    cluster.kindling.cluster_file.write_text(text)
    released("render")
    cluster.up("--prepare")
    supply_flannel(cluster)
    cluster.up()
    assert_working(cluster)
    return replace(released, network=cluster.gateway_network)


def supply_flannel(cluster):
    """The release's manifest may specify another flannel tag than the image that the tests build. The agent imports this archive."""
    manifest = (cluster.image.directory / "tree/usr/share/kindling/addons/flannel.yaml").read_text()
    (name,), (archive,) = set(re.findall(r"image: (.*/flannel:.*)", manifest)), cluster.image.archives.glob("flannel-v*.tar")
    for node in cluster.kubernetes_nodes if archive.name != f"flannel-{name.rpartition(':')[2]}.tar" else []:
        directory = node.path("/var/lib/kindling/images")
        directory.mkdir(parents=True, exist_ok=True)
        run("skopeo", "copy", "--quiet", f"docker-archive:{archive}", f"docker-archive:{directory}/flannel.tar:{name}")


def assert_secret_is_intact(cluster):
    assert {read_secret(node.kubectl, "of-the-release") for node in cluster.control_planes} == {"intact"}
    assert_stored_with(cluster, newest_key(cluster))


def history(kindling):
    return {" ".join(line.split()) for line in kindling("rollout", "history").stdout.splitlines()}


def assert_works_with_new_pods(cluster):
    cluster.kubectl("delete", "pods", "--selector=app=web", "--grace-period=1", "--timeout=120s")
    assert_working(cluster)
    assert_secret_is_intact(cluster)


@pytest.mark.topology("every-role", kubernetes="v1.37.4", bake=bake_release)
def test_image_update_and_rollback_keep_what_the_release_has_applied(unstarted):
    cluster, previous, image = unstarted, unstarted.image, unstarted.image.successor(unstarted.image.kubernetes)
    released = boot_release(cluster)
    if RECORD:
        recording.record_nodes(cluster, released, RELEASE)
    create_secret(cluster.kubectl, "of-the-release", "intact")
    released("snapshot", "fetch", "of-the-release.db")
    released.edit('"10.0.0.104/24"', '"10.0.0.104/24", labels = { applied = "by-the-release" }')
    released("secrets", "rotate-encryption-key")
    released("apply", "--cluster", "--yes", timeout=upgrades.TIMEOUT_SECONDS)
    released("operator", "add", "colleague", "--role", "admin")
    assert_secret_is_intact(cluster)
    earlier = history(released)
    assert_matches("\n".join(earlier), r" \d+ done")
    if RECORD:
        recording.record_changes(cluster, released, RELEASE, image)

    # The released command and the released coordinator start the upgrade; today's agents finish it.
    with released.started("upgrade", image.update, "--yes") as command:
        if RECORD:
            eventually(lambda: recording.record_upgrade(cluster, released, RELEASE), 900)
        command.finish()
    if RECORD:
        recording.record_durations(cluster, RELEASE)
    upgrades.assert_all_run(cluster, image)
    assert_works_with_new_pods(cluster)
    assert snapshots_of(cluster.etcd_members[0], image.kubernetes)
    assert_no_difference(cluster)
    eventually(lambda: re.search("upgrade .* done", "\n".join(history(cluster.kindling))))
    assert history(cluster.kindling) >= earlier
    key = newest_key(cluster)
    cluster.kindling.secrets_file.unlink()
    assert_matches(cluster.kindling("secrets", "recover").output, f"add the encryption key {key}", "add the operator colleague")
    cluster.kindling("snapshot", "verify", "of-the-release.db")
    # The rollback must keep this change, although its backups refer to the audit policy.
    apply(cluster, {"security.audit_log": False}, "remove: file .*audit")

    upgrades.upgrade(cluster, "rollback", "--yes")
    upgrades.assert_rolled_back(cluster, previous)
    assert_works_with_new_pods(cluster)
    released("apply", "--cluster", "--dry-run")
    replace(cluster.kubectl, kubeconfig=cluster.directory / "operators/colleague.conf")("get", "secret", "of-the-release")


@pytest.mark.topology("single", kubernetes=PREVIOUS, bake=bake_release)
def test_minor_upgrade(unstarted):
    cluster, image = unstarted, unstarted.image.successor()
    boot_release(cluster)
    with upgraded_to(cluster, image), cluster.kindling.started("upgrade", image.update, "--yes") as command:
        command.read_until("node1: image staged")
        cluster.node("node1").power("off")
        cluster.node("node1").power("on")
        command.finish()
