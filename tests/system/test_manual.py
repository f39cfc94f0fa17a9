"""Runs the commands of the pages on nodes, backups and certificates as they are written. No test here enters a node."""

import base64
import json
import re
import tarfile
import tomllib
from dataclasses import replace

import pytest
from bucket import prepare_with_bucket
from changes import kubelet_configuration
from checks import assert_members, assert_nodes_ready, assert_restored, assert_working, cordoned
from commands import FAILURE, assert_matches, eventually, need_packages, retry, run
from manual import blocks, follow
from secret_checks import create_secret
from workloads import config_map, pod, pod_spec

pytestmark = pytest.mark.timeout(3600)

CANARY = "canary-in-the-cluster"


def watch_the_bootstrap(cluster, prepare=lambda cluster: cluster.up("--prepare")):
    assert (cluster.image.directory / "tree/usr/bin/kindling").exists() and not (cluster.image.directory / "tree/usr/sbin/sshd").exists()
    prepare(cluster)
    cluster.power("on", cluster.workers)
    wait_for_failure(cluster.kindling, "^w1 .* running .*join: .*API server", "node", "status", "w1")
    cluster.power("on", cluster.control_planes)
    assert_matches(follow(cluster, "nodes", "Watch a bootstrap"), r"cp1: \[[0-9/]+\] init", "all 4 nodes are ready")
    cluster.wait_until_healthy()


def watch_the_bootstrap_with_bucket(cluster):
    watch_the_bootstrap(cluster, prepare_with_bucket)


def wait_for_failure(kindling, pattern, *arguments):
    retry(lambda: assert_matches(kindling(*arguments, exit=FAILURE).output, pattern), 180)


without_bucket = pytest.mark.topology("ha", boot=watch_the_bootstrap)
with_bucket = pytest.mark.topology("ha", boot=watch_the_bootstrap_with_bucket)


@without_bucket
def test_inspection(cluster):
    follow(cluster, "nodes", "Check the cluster")
    views = [" owner ", "run preflight checks", "kubelet.service +active", "etcd-cp3 +etcd +running", '"mount": "/var"', ":10250"]
    assert_matches(follow(cluster, "nodes", "Check a node"), *views, f"w1 +{cluster.image.version} +running")
    logs = [r"kindling\[1/", r"^w1: .* kubelet\[", r"^20.*Z [IWE]\d{4} ", "kubeadm init"]
    assert_matches(follow(cluster, "nodes", "Read logs"), *logs)
    assert "4 nodes, all done" in follow(cluster, "nodes", "Chart a bootstrap")
    assert "4 nodes, all done" in cluster.kindling("report", "--credential", "seeds/admin.pem", "--out", "bootstrap.html").output


@without_bucket
def test_support_archive_has_no_secret(cluster, kubectl):
    create_secret(kubectl, "canary", CANARY)
    unscheduled = pod_spec(container={"env": [{"name": "PASSWORD", "value": CANARY}]}, schedulerName="none")
    kubectl.apply(config_map("canary", password=CANARY), pod("canary", unscheduled))
    follow(cluster, "nodes", "Collect a support archive")
    with tarfile.open(cluster.directory / "support.tar.gz") as archive:
        files = {member.name: archive.extractfile(member).read().decode(errors="replace") for member in archive if member.isfile()}
    assert_matches("\n".join(files), "nodes/cp3/config.json", "nodes/cp3/logs/containers/etcd-", "kubernetes/pods.json")

    text = cluster.kindling.secrets_file.read_text()
    secrets = [CANARY, base64.b64encode(CANARY.encode()).decode(), "PRIVATE KEY"]
    secrets += re.findall(r'(?m)^(?:value|password|secret_key|key) = "(?:[a-z0-9]{6}\.)?([^"]+)"', text)
    secrets += [line for key in re.findall("(?s)BEGIN [A-Z ]*PRIVATE.*?END", text) for line in key.splitlines() if len(line) >= 40]
    assert len(secrets) > 50 and [name for name, content in files.items() if any(secret in content for secret in secrets)] == []


@without_bucket
def test_restore_after_the_loss_of_quorum(cluster):
    kindling, (first, *others) = cluster.kindling, cluster.control_planes
    cluster.kubectl("create", "configmap", "before-the-snapshot")
    follow(cluster, "backup-and-restore", "Snapshots")
    follow(cluster, "backup-and-restore", "To the workstation")
    cluster.kubectl("create", "configmap", "after-the-snapshot")
    cluster.power("off", cluster.control_planes)
    first.power("on")
    wait_for_failure(kindling, "^cp1: etcd: the member has no quorum", "status")
    wait_for_failure(kindling, "^cp1: container kube-apiserver: .*last error: ", "status")

    damaged = (cluster.directory / "monday.db").read_bytes().replace(b"before-the-snapshot", b"before-the-snapshoT")
    (cluster.directory / "damaged.db").write_bytes(damaged)
    assert "checksum is missing or wrong" in kindling("restore", "damaged.db", "--yes", exit=FAILURE).output
    assert "snapshot taken at" in kindling("restore", "newest", "--dry-run").stdout
    assert "add --yes" in kindling("restore", "monday.db", exit=FAILURE).output
    follow(cluster, "backup-and-restore", "Steps")
    assert_restored(cluster, "before-the-snapshot", "after-the-snapshot")

    follow(cluster, "nodes", "Replace a node on another platform")
    kindling("render", "--node", "cp2")
    cluster.power("new-disk", others)
    kindling("status", "--watch", "10m")
    assert_working(cluster)


def kubectl_of(cluster, operator):
    return replace(cluster.kubectl, kubeconfig=cluster.directory / f"operators/{operator}.conf")


@with_bucket
def test_credentials_have_their_roles_and_a_revocation_survives_a_reboot(cluster):
    need_packages("promtool:prometheus")
    kindling, admin, viewer = cluster.kindling, ["--credential", "operators/on-call.pem"], cluster.directory / "operators/auditor.pem"
    follow(cluster, "team", "Give a colleague access")
    user = kindling.json("operator", "add", "on-call", "--role", "admin")["user"]
    assert "needs the role admin" in kindling("reboot", "--direct", "w1", "--yes", "--credential", viewer, exit=FAILURE).output
    assert "Forbidden" in kubectl_of(cluster, "auditor")("get", "secrets", exit=1).stderr
    kubectl_of(cluster, "on-call")("get", "secrets")
    cluster.kubectl("create", "rolebinding", "extra", "--clusterrole=admin", f"--user={user}")

    with kindling.started("node", "logs", "cp2", "--unit", "kindling-api", "--follow", *admin) as stream:
        kindling("snapshot", "now", "--node", "cp2", *admin)
        stream.read_until(r"on-call \(credential .*take-snapshot")
        assert_matches(cluster.kubectl("describe", "node", "cp2").stdout, "SnapshotTaken.*requested by on-call")
        metrics = cluster.curl("--fail", "--cert", viewer, "--cacert", viewer, f"https://{cluster.node('cp2').address}:6440/metrics").stdout
        assert_matches(metrics, "^kindling_snapshot_copied_timestamp_seconds [1-9]")
        assert set(re.findall(r"(?m)^kindling_collector_success.* (\S+)$", metrics)) == {"1"}
        run("promtool", "check", "metrics", input=metrics)
        follow(cluster, "team", "Revoke a credential")
        assert "has been revoked" in stream.finish(exit=FAILURE)
    assert "has been revoked" in kindling("node", "status", *admin, exit=FAILURE).output
    eventually(lambda: "Forbidden" in kubectl_of(cluster, "on-call")("get", "secrets", exit=1).stderr, 6)

    assert "draining cp2" in follow(cluster, "nodes", "Reboot a node")
    assert_nodes_ready(cluster)
    assert cordoned(cluster) == set()
    assert "has been revoked" in kindling("node", "status", "cp2", *admin, exit=FAILURE).output


@with_bucket
def test_services_kubelet_settings_and_certificates(cluster):
    def api_certificate():
        return re.search(".*/apiserver.crt.*", cluster.kindling("node", "certs", "cp3").stdout)[0]

    follow(cluster, "nodes", "Restart a service")
    assert_matches(cluster.kindling("node", "containers", "cp2").stdout, "kube-scheduler +running +[1-9]")
    shared = cluster.kubectl.json("get", "configmap", "kubelet-config", "--namespace=kube-system")
    shared["data"]["kubelet"] += "maxPods: 77\n"
    cluster.kubectl.in_namespace("kube-system")("replace", "--filename=-", input=json.dumps(shared))
    follow(cluster, "nodes", "Change kubelet settings")
    eventually(lambda: kubelet_configuration(cluster.node("w1"))["maxPods"] == 77, 30)

    before = api_certificate()
    follow(cluster, "certificates-and-secrets", "Certificates")
    assert api_certificate() != before
    follow(cluster, "certificates-and-secrets", "Recover from invalid certificates")


@with_bucket
def test_maintenance_of_nodes_and_of_etcd(cluster):
    kindling, system, worker = cluster.kindling, cluster.kubectl.in_namespace("kube-system"), cluster.node("w1")
    follow(cluster, "backup-and-restore", "Rejoin an etcd member")
    system("create", "poddisruptionbudget", "dns", "--selector=k8s-app=kube-dns", "--min-available=2")
    node = system.items("pods", "--selector=k8s-app=kube-dns")[0]["spec"]["nodeName"]
    refusal = kindling("reboot", "--direct", node, "--yes", "--drain-timeout", "2s", exit=FAILURE).output
    assert "cannot evict kube-system/coredns" in refusal and cordoned(cluster) == set()
    system("delete", "poddisruptionbudget", "dns")

    follow(cluster, "nodes", "Shut down a node")
    eventually(lambda: not worker.is_on())
    worker.power("off")
    worker.power("on")
    members = [r"^cp\d +yes +yes ", f"^cp3 +[0-9a-f]+ +{cluster.node('cp3').address}", "no alarms"]
    assert_matches(follow(cluster, "backup-and-restore", "Check etcd"), *members)
    follow(cluster, "backup-and-restore", "Defragmentation")
    assert "is healthy" in kindling("etcd", "remove-member", "cp3", "--yes", exit=FAILURE).output
    eventually(lambda: cordoned(cluster) == set())


@with_bucket
def test_restore_on_new_disks(cluster):
    cluster.kubectl("create", "configmap", "before-the-snapshot")
    cluster.kindling("snapshot", "now")
    cluster.kubectl("create", "configmap", "after-the-snapshot")
    cluster.power("off", cluster.control_planes)
    follow(cluster, "backup-and-restore", "Restore on new disks", 0)
    cluster.power("new-disk", cluster.control_planes)
    eventually(lambda: cluster.kindling("node", "disk"))
    assert_matches(follow(cluster, "backup-and-restore", "Restore on new disks", 1), "cp2: fenced", "cp3: joined etcd as a new member")
    assert_restored(cluster, "before-the-snapshot", "after-the-snapshot")
    assert_working(cluster)


def remove_nodes(cluster):
    kindling, dead = cluster.kindling, cluster.node("cp3")
    kindling.set(
        {
            f"nodes.{name}": node
            for name, node in tomllib.loads(blocks("nodes", "1. Add it to the cluster file", "toml")[0])["nodes"].items()
        }
    )
    follow(cluster, "nodes", "Add a node on another platform")
    cluster.up()
    assert "the node is running" in kindling("node", "remove", "cp3", "--gone", "--yes", exit=FAILURE).output
    dead.power("off")
    assert "would lose quorum" in kindling("reboot", "--direct", "cp2", "--yes", exit=FAILURE).output
    follow(cluster, "nodes", "Remove a node")
    cluster.kubectl("wait", "node/cp3", "--for=condition=Ready=Unknown", "--timeout=120s")
    follow(cluster, "nodes", "Remove a dead node")
    kindling("node", "reset", "cp2", "--yes")
    kindling.set({"nodes.cp2": None, "nodes.cp3": None} | ({"nodes.w2": None} if "w2" in cluster.file["nodes"] else {}))
    retry(lambda: assert_nodes_ready(cluster), 30)
    retry(lambda: assert_members(cluster), 10)


@with_bucket
@pytest.mark.consumes_cluster
def test_removal_of_nodes_and_care_of_the_secrets(cluster):
    remove_nodes(cluster)
    directory, secrets = cluster.directory, cluster.kindling.secrets_file
    follow(cluster, "../CHANGELOG", "Enable the node API")
    follow(cluster, "certificates-and-secrets", "The bootstrap token")
    follow(cluster, "certificates-and-secrets", "Encrypt the secrets")

    own = secrets.rename(directory / "own.toml")
    (directory / "encrypted/secrets.toml.age").move_into(directory)
    follow(cluster, "certificates-and-secrets", "Edit an encrypted file")
    (directory / "secrets.toml.age").move_into(directory / "encrypted")
    own.rename(secrets)
    replace(cluster.kindling, directory=directory / "encrypted")("render", "--age-identity", "../identity.txt")

    follow(cluster, "certificates-and-secrets", "Rotate the secrets")
    follow(cluster, "certificates-and-secrets", "Recover a lost secrets.toml")
    (cluster.seeds / "admin.pem").unlink()
    cluster.kindling("render")
    cluster.kindling("node", "disk", "cp1", "w1")
