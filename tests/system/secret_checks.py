"""Checks how etcd stores Secrets, and that they stay readable."""

import base64
import itertools
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import etcd
from commands import retry

ENCRYPTED = re.compile(rb"k8s:enc:secretbox:v1:([^:]+):")
PLAINTEXT = "plaintext"


def newest_key(cluster):
    return re.search(r"key-[0-9a-f]{8}", cluster.kindling.secrets_file.read_text())[0]


def assert_stored_with(cluster, key):
    values = etcd.values(cluster.etcd_members[0], "/registry/secrets")
    assert {match[1].decode() if match else PLAINTEXT for match in map(ENCRYPTED.match, values)} == {key}


def create_secret(kubectl, name, password):
    kubectl("create", "secret", "generic", name, f"--from-literal=password={password}")


def read_secret(kubectl, name):
    return base64.b64decode(kubectl.json("get", "secret", name)["data"]["password"]).decode()


def delete_secrets(cluster):
    cluster.kubectl("delete", "--raw=/api/v1/namespaces/default/secrets")


def assert_tokens_are_deleted(cluster):
    def check():
        assert cluster.kubectl.names("secrets", "--namespace=kube-system", "--field-selector=type=bootstrap.kubernetes.io/token") == set()

    retry(check)


@contextmanager
def secret_writer(cluster, allowed_errors=r"(?!)"):
    """Meanwhile, writes a Secret through each API server in turn, and reads it through all of them."""
    servers, finished, written, results = [node.kubectl for node in cluster.control_planes], threading.Event(), set(), []

    def write():
        for number, server in enumerate(itertools.cycle(servers)):
            if finished.wait(1):
                return
            results.append(server("create", "secret", "generic", f"written-{number}", exit=None))
            if results[-1].returncode == 0:
                written.add(f"written-{number}")
                results.extend(reader("get", "secret", f"written-{number}", "--output=name", exit=None) for reader in servers)

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            finished.set()
        writer.result()
    assert [result.stderr for result in results if result.returncode and not re.search(allowed_errors, result.stderr)] == []
    assert len(written) > 10 and cluster.kubectl.names("secrets") >= written
