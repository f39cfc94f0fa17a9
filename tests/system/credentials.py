"""Keeps a copy of each kind of credential, and tries it at each server that has accepted it."""

import base64
import re
import shutil
import tempfile
from pathlib import Path

from commands import eventually, retry

TOKEN_SECRET = """{apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token,
    metadata: {name: robot, annotations: {kubernetes.io/service-account.name: default}}}"""
ACCEPTED = {"200"}
# curl fails with these codes if the server ends the TLS handshake.
REFUSED = {"401", "curl: 35", "curl: 55", "curl: 56"}


def kubeconfig_data(text, key):
    return base64.b64decode(re.search(rf'{key}-data: "?([^"\s]+)', text)[1]).decode()


def stored_token(cluster):
    return base64.b64decode(eventually(lambda: cluster.kubectl.json("get", "secret", "robot").get("data", {}).get("token"), 30)).decode()


def response(cluster, url, *access):
    # The servers are not verified here, so a refusal is the server's.
    result = cluster.curl("--insecure", "--output", "/dev/null", "--write-out", "%{http_code}", *access, url, exit=None)
    return f"curl: {result.returncode}" if result.returncode else result.stdout


def bearer(token):
    return "--header", f"Authorization: Bearer {token}"


class Credentials:
    def __init__(self, cluster):
        self.cluster, self.directory = cluster, Path(tempfile.mkdtemp(dir=cluster.work))
        self.secrets_file = Path(shutil.copy(cluster.kindling.secrets_file, self.directory))
        shutil.copy(cluster.seeds / "admin.pem", self.directory)
        pki, kubeconfig = cluster.control_planes[0].path("/etc/kubernetes/pki"), (cluster.seeds / "admin.conf").read_text()
        (self.directory / "etcd.pem").write_text("".join((pki / f"apiserver-etcd-client.{it}").read_text() for it in ("crt", "key")))
        (self.directory / "api.pem").write_text("".join(kubeconfig_data(kubeconfig, f"client-{it}") for it in ("certificate", "key")))
        cluster.kubectl.apply(TOKEN_SECRET)
        self.tokens = [cluster.kubectl("create", "token", "default", "--duration=2h").stdout.strip(), stored_token(cluster)]
        retry(lambda: self.assert_all(ACCEPTED), 10)

    def assert_all(self, expected):
        cluster, directory = self.cluster, self.directory
        api_access = [("--cert", directory / "api.pem"), *map(bearer, self.tokens)]
        requests = [(f"https://{node.address}:6443/api", *access) for node in cluster.control_planes for access in api_access]
        requests += [(f"https://{node.address}:2379/version", "--cert", directory / "etcd.pem") for node in cluster.etcd_members]
        requests += [(f"https://{node.address}:6440/v1/slots", "--cert", directory / "admin.pem") for node in cluster.nodes]
        assert [request for request in requests if response(cluster, *request) not in expected] == []
