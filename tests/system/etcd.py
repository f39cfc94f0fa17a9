"""Observes a cluster's etcd through its HTTP gateway, with a member's own client certificate."""

import base64
import json


def request(member, path, body=None, **options):
    pki, name = ("/etc/etcd/pki", "client") if member.role == "etcd" else ("/etc/kubernetes/pki/etcd", "healthcheck-client")
    pki = member.path(pki)
    access = ["--cacert", pki / "ca.crt", "--cert", pki / f"{name}.crt", "--key", pki / f"{name}.key"]
    post = [] if body is None else ["--data", "@-"]
    url = f"https://{member.address}:2379{path}"
    # Only a request with data may be slow.
    seconds = 60 if body and "linearizable" not in body else 5
    return member.cluster.curl("--fail", "--max-time", seconds, *access, *post, url, input=json.dumps(body), **options)


def ask(member, path, body=None, **options):
    return json.loads(request(member, path, body, **options).stdout)


def version(member):
    return ask(member, "/version")["etcdserver"]


def status(member):
    return ask(member, "/v3/maintenance/status", {})


def member_names(member):
    return sorted(entry.get("name", "unstarted") for entry in ask(member, "/v3/cluster/member/list", {})["members"])


def encode(data):
    return base64.b64encode(data).decode()


def values(member, directory):
    """Returns the stored values of the keys below `directory`."""
    key_range = {"key": encode(f"{directory}/".encode()), "range_end": encode(f"{directory}0".encode())}
    return [base64.b64decode(pair["value"]) for pair in ask(member, "/v3/kv/range", key_range)["kvs"]]


def is_running(member):
    return "etcd" in member.run("ps", "-e", "-o", "comm=").stdout.split()
