"""A running cluster with kubeadm's defaults is hardened, and its encryption key is rotated."""

import shutil

import manual
import pytest
import scenarios
from changes import apply, assert_no_difference
from commands import eventually
from hardening import assert_hardened
from secret_checks import (
    PLAINTEXT,
    assert_stored_with,
    assert_tokens_are_deleted,
    create_secret,
    delete_secrets,
    newest_key,
    read_secret,
    secret_writer,
)

RESTART_ERRORS = (
    "refused|connection reset|EOF|[Tt]ime|deadline|connection lost|GOAWAY|[Ff]orbidden|shutting down|unable to handle|leader changed"
)


def harden(cluster):
    create_secret(cluster.kubectl, "plain", "canary-at-rest")
    assert_stored_with(cluster, PLAINTEXT)
    changes = ["api_server_args.audit-log-path", "encryption.write_key", "drain +kubelet.seccompDefault", "an additional rollout"]
    with secret_writer(cluster, RESTART_ERRORS):
        apply(cluster, {"security.profile": "hardened"}, *changes)


def boot_and_harden(cluster):
    cluster.up()
    harden(cluster)


pytestmark = [pytest.mark.topology("stacked", settings={"security": None}, boot=boot_and_harden), pytest.mark.timeout(1800)]


def test_profile_that_is_added_later_has_each_effect(cluster):
    assert_hardened(cluster)
    scenarios.check_cis(cluster)


def test_key_is_rotated_while_a_client_writes_and_an_earlier_snapshot_is_restored(cluster):
    kindling, password = cluster.kindling, "canary-in-a-snapshot"
    delete_secrets(cluster)
    create_secret(cluster.kubectl, "before", password)
    kindling("snapshot", "fetch", "before.db")
    assert password.encode() not in (cluster.directory / "before.db").read_bytes()
    shutil.copy(kindling.secrets_file, cluster.directory / "outdated.toml")
    previous = newest_key(cluster)

    with secret_writer(cluster):
        manual.follow(cluster, "security", "Rotate the encryption key", 0)
    assert newest_key(cluster) != previous
    assert_stored_with(cluster, newest_key(cluster))
    assert_no_difference(cluster)
    kindling("rollout", "status")
    assert "lacks the cluster's current encryption key" in kindling("apply", "--yes", "--secrets", "outdated.toml", exit=78).output

    kindling("restore", "before.db", "--yes")
    assert eventually(lambda: read_secret(cluster.kubectl, "before"), 60) == password
    assert_stored_with(cluster, newest_key(cluster))
    cluster.wait_until_healthy()
    assert_no_difference(cluster)


@pytest.mark.consumes_cluster
def test_replaced_node_writes_with_the_clusters_key_while_a_newer_one_is_not_applied(cluster):
    node, key = cluster.control_planes[-1], newest_key(cluster)
    node.power("off")
    cluster.kindling("secrets", "rotate-encryption-key")
    assert "created in the cluster" in cluster.kindling("render", "--node", node.name).output
    node.power("new-disk")
    cluster.kindling("status", "--watch", "10m")
    eventually(lambda: node.kubectl("create", "secret", "generic", "replaced"), 10)
    assert_stored_with(cluster, key)
    assert_tokens_are_deleted(cluster)
