"""A container cannot have another clock than its host, so the tests give the certificates other dates."""

from commands import ROOT, need_packages, run

DAY_SECONDS = 86400
NODE_DIRECTORIES = ["/etc/kubernetes", "/etc/etcd", "/var/lib/kubelet/pki", "/var/roothome"]


def redate(cluster, kind, seconds, *paths):
    """Moves the dates of the `leaves` or the `cas` in these files and directories."""
    need_packages("/usr/lib/python3/dist-packages/cryptography:python3-cryptography")
    run("/usr/bin/python3", "-B", ROOT / "tests/lib/redate.py", kind, seconds, cluster.kindling.secrets_file, *paths)


def redate_nodes(nodes, days):
    redate(nodes[0].cluster, "leaves", days * DAY_SECONDS, *(node.path(path) for node in nodes for path in NODE_DIRECTORIES))
