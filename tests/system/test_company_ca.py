"""Expired CAs are renewed, a rotation is reverted, and the cluster moves to a company's CA."""

import shutil
import time

import certificates
import manual
import pytest
from changes import assert_no_difference
from checks import assert_pod_network, assert_working
from commands import FAILURE, assert_matches, eventually, retry
from credentials import ACCEPTED, Credentials, response
from dates import DAY_SECONDS, redate
from workloads import pod, pod_spec
from workstation import read_toml

CA_LIFETIME_SECONDS = 240
CA_EXTENSIONS = ["basicConstraints=critical,CA:true", "keyUsage=critical,keyCertSign,digitalSignature"]


def boot_and_renew_expired_cas(cluster):
    kindling, expiry = cluster.kindling, time.monotonic() + CA_LIFETIME_SECONDS
    redate(cluster, "cas", CA_LIFETIME_SECONDS - 3650 * DAY_SECONDS, kindling.secrets_file)
    shutil.rmtree(cluster.seeds)
    kindling("render")
    cluster.up("--timeout", 200)
    assert_pod_network(cluster)
    cluster.kubectl("create", "secret", "generic", "kept")
    time.sleep(max(0, expiry - time.monotonic()))
    retry(lambda: assert_matches(kindling("status", exit=1).output, "rotate-identity --same-key"))
    manual.follow(cluster, "key-rotation", "Renew the CA certificates")
    cluster.wait_until_healthy()


pytestmark = [pytest.mark.topology("single-two-workers", boot=boot_and_renew_expired_cas), pytest.mark.timeout(1800)]


def test_cluster_keeps_its_data_through_the_renewal_of_expired_cas(cluster):
    assert "kept" in cluster.kubectl.names("secrets")
    assert_working(cluster)


def test_rotation_of_the_service_account_key_is_paused_and_reverted(cluster):
    previous = Credentials(cluster)
    output = manual.follow(cluster, "key-rotation", "Pause, continue or revert")
    assert_matches(output, "the rotation is paused", "the cluster has its previous keys again")
    assert read_toml(cluster.kindling.secrets_file)["pki"]["sa_public"] == read_toml(previous.secrets_file)["pki"]["sa_public"]
    previous.assert_all(ACCEPTED)
    assert_working(cluster)


def test_move_to_an_ecdsa_intermediate_ca_waits_for_a_bare_pod_and_skips_a_worker(cluster, tmp_path):
    kindling, (first, absent), server = cluster.kindling, cluster.workers, f"https://{cluster.control_planes[0].address}:6443"
    root = certificates.create(tmp_path / "root", subject="/DC=org/DC=example/CN=Root", extensions=CA_EXTENSIONS, days=3000)
    ecdsa = ("ec", "-pkeyopt", "ec_paramgen_curve:secp384r1")
    company = certificates.create(tmp_path / "company", "", root, "/DC=org/DC=example/CN=Kubernetes", CA_EXTENSIONS, ecdsa, days=730)
    company.crt.write_text(company.crt.read_text() + root.crt.read_text())
    stranger = certificates.create(tmp_path / "stranger", issuer=root, subject="/O=system:masters/CN=stranger")
    cluster.kubectl.apply(pod("bare", pod_spec(nodeName=first.name)))
    absent.power("off")

    rotate = ["secrets", "rotate-identity", "ca", "--certificate", company.crt, "--key", company.key, "--yes"]
    refusal = kindling(*rotate, exit=FAILURE)
    assert f"pass --skip {absent.name}" in refusal.output
    assert_matches(kindling(*rotate, "--skip", absent.name, exit=1).output, "waiting for these workloads: Pod default/bare$")
    refusal = kindling("upgrade", "rollback", "--yes", exit=FAILURE)
    assert "a key rotation is unfinished" in refusal.output
    cluster.kubectl("delete", "pod", "bare")
    kindling("secrets", "rotate-identity", "--yes", "--skip", absent.name)

    absent.power("on")
    eventually(lambda: f"kindling node renew-certs {absent.name}" in kindling("node", "status", absent.name, exit=1).output)
    kindling("node", "renew-certs", absent.name)
    cluster.curl("--fail", "--cacert", company.crt, f"{server}/version")
    assert response(cluster, f"{server}/api", "--cert", stranger.crt, "--key", stranger.key) == "401"
    assert_working(cluster)
    assert_no_difference(cluster)
