"""Checks the hardened profile by its effects."""

import base64
from pathlib import Path

from commands import assert_matches, eventually, retry, run
from secret_checks import assert_stored_with, assert_tokens_are_deleted, create_secret, newest_key
from workloads import IMAGE


def assert_hardened(cluster):
    assert_secrets_are_encrypted_and_audited(cluster)
    assert_pods_are_confined(cluster)
    assert "NotFound" in cluster.kubectl("get", "--raw=/debug/pprof/", exit=1).stderr
    assert_tls(cluster.control_planes[0])
    assert_tokens_are_deleted(cluster)
    assert_only_exact_requests_are_approved(cluster)


def assert_secrets_are_encrypted_and_audited(cluster):
    password = "canary-at-rest"
    create_secret(cluster.kubectl, "audited", password)
    assert_stored_with(cluster, newest_key(cluster))
    audit = cluster.kindling("node", "logs", "--role", "control-plane", "--audit", "--lines", 5000).stdout
    assert_matches(audit, r'"verb":"create","user":\{"username":"[^"]+".*"name":"audited"')
    assert password not in audit and base64.b64encode(password.encode()).decode() not in audit
    cluster.kubectl("delete", "secret", "audited")


def assert_pods_are_confined(cluster):
    kubectl, image = cluster.kubectl, [f"--image={IMAGE}", "--image-pull-policy=Never"]
    assert 'violates PodSecurity "baseline' in kubectl("run", "a", *image, "--privileged", exit=1).stderr
    kubectl.in_namespace("kube-system")("run", "a", *image, "--privileged", "--dry-run=server")
    assert 'would violate PodSecurity "restricted' in kubectl("run", "confined", *image, "--command", "--", "sleep", 1000).stderr
    # exec also needs a kubelet that the API server can verify.
    assert_matches(eventually(lambda: kubectl.exec("confined", "cat /proc/self/status")).stdout, r"^Seccomp:\s2")
    uid = kubectl.json("get", "pod", "confined")["metadata"]["uid"].replace("-", "_")
    # find reports the control groups that disappear meanwhile as errors.
    limits = run("find", "/sys/fs/cgroup", "-path", f"*pod{uid}.slice/pids.max", exit=None).stdout.split()
    assert [Path(file).read_text() for file in limits] == ["4096\n"]
    kubectl("delete", "pod", "confined", "--grace-period=1", "--wait=false")


def assert_tls(node):
    """The API server and the kubelet have a certificate of the cluster's CA, and reject CBC cipher suites."""
    ca = node.cluster.work / "ca.crt"
    ca.write_text(node.cluster.kubectl.json("get", "configmap", "kube-root-ca.crt")["data"]["ca.crt"])
    client = [*node.cluster.gateway, "openssl", "s_client", "-tls1_2", "-CAfile", ca, "-verify_return_error", "-verify_ip", node.address]
    for port in (6443, 10250):
        run(*client, "-connect", f"{node.address}:{port}", "-cipher", "ECDHE+AESGCM")
        assert "handshake failure" in run(*client, "-connect", f"{node.address}:{port}", "-cipher", "ECDHE+AES+SHA", exit=1).output


def request_certificate(node, name, names):
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", node.cluster.work / "request.key"]
    subject = ["-subj", f"/O=system:nodes/CN=system:node:{node.name}", "-addext", f"subjectAltName={names}"]
    request = base64.b64encode(run("openssl", "req", "-new", *key, *subject).stdout.encode()).decode()
    document = f"""{{apiVersion: certificates.k8s.io/v1, kind: CertificateSigningRequest, metadata: {{name: {name}}},
        spec: {{signerName: kubernetes.io/kubelet-serving, usages: [digital signature, server auth], request: "{request}"}}}}"""
    as_node = [f"--as=system:node:{node.name}", "--as-group=system:nodes", "--as-group=system:authenticated"]
    node.cluster.kubectl(*as_node, "create", "--filename=-", input=f"---\n{document}")


def assert_only_exact_requests_are_approved(cluster):
    kubectl, worker = cluster.kubectl, cluster.workers[0]
    own = ",".join([f"DNS:{worker.name}", *(f"IP:{address}" for address in worker.addresses)])
    request_certificate(worker, "with-vip", f"{own},IP:{cluster.vip}")
    request_certificate(worker, "other-name", f"DNS:{cluster.control_planes[0].name},IP:{worker.address}")
    request_certificate(worker, "exact", own)
    eventually(lambda: "certificate" in kubectl.json("get", "csr", "exact")["status"], 40)
    assert [request["status"] for request in kubectl.items("csr", "with-vip", "other-name")] == [{}, {}]
    logs = ["node", "logs", "--role", "control-plane", "--unit", "kindling-controller"]
    retry(lambda: assert_matches(cluster.kindling(*logs).stdout, 'not approving "with-vip".*not exactly'), 10)
    kubectl("delete", "csr", "with-vip", "other-name", "exact")
