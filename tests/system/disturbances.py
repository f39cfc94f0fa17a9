"""Freezes nspawn containers, cuts their network and sets their agents' clocks. Also watches for a second cluster meanwhile."""

import json
import shutil
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import etcd
from cluster import NETWORKS
from commands import need_packages, run, sampled

# Sets the clock of a unit that has them, wherever libc is asked for the time.
FAKE_CLOCK = "LD_PRELOAD=/var/lib/clock/libfaketime.so FAKETIME_TIMESTAMP_FILE=/var/lib/clock/offset"
FAKE_CLOCK += " FAKETIME_NO_CACHE=1 DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1"


def freeze(node, is_frozen):
    # A control group has the name of its node's network namespace.
    version_1, version_2 = (
        Path(f"/sys/fs/cgroup/freezer/{node.network}/freezer.state"),
        Path(f"/sys/fs/cgroup/{node.network}/cgroup.freeze"),
    )
    if version_1.exists():
        version_1.write_text("FROZEN" if is_frozen else "THAWED")
    elif node.is_on():
        version_2.write_text("1" if is_frozen else "0")


@contextmanager
def frozen(node):
    freeze(node, True)
    try:
        yield
    finally:
        freeze(node, False)


def set_port(node, *settings):
    """Changes the node's port on the gateway's bridge. A node that is off has none."""
    port = f"n{node.cluster.nodes.index(node)}"
    run(*node.cluster.gateway, "ip", "link", "set", port, *settings, exit=0 if node.is_on() else None)


def partition(nodes):
    """These nodes then reach only each other."""
    run(*nodes[0].cluster.gateway, "ip", "link", "add", "br1", "up", "type", "bridge", exit=None)
    for node in nodes:
        set_port(node, "master", "br1")


def heal(cluster):
    for node in cluster.nodes:
        set_port(node, "master", "br0", "up")


def set_clock_offset(node, offset):
    """Takes effect for the units that have FAKE_CLOCK."""
    directory = node.path("/var/lib/clock")
    if not directory.exists():
        need_packages("faketime:faketime")
        directory.mkdir()
        shutil.copy(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")), directory / "libfaketime.so")
    (directory / "offset").write_text(f"{offset}\n")


def own_kubectl(node):
    """Asks the node's API server from the node's own network, so that no partition hides it."""
    return replace(node.kubectl, network=NETWORKS / node.network, flags=("--request-timeout=3s",))


def lease_holders(node):
    leases = own_kubectl(node).items("leases", "--namespace=kube-system")
    return {lease["spec"].get("holderIdentity") for lease in leases if lease["metadata"]["name"].startswith("kindling-")} - {None, ""}


def agent_state(node):
    with suppress(OSError, ValueError):
        return json.loads(node.path("/var/lib/kindling/status.json").read_text())["state"]


@contextmanager
def exactly_one_cluster(cluster, interval=1):
    """Asks each etcd member all the time, because the loser of two clusters may be gone at the end. Yields the IDs that were seen."""
    seen = set()

    def ask():
        for member in cluster.etcd_members:
            # A member serves clients only once it has had a leader.
            with suppress(AssertionError):
                seen.add(etcd.ask(member, "/v3/cluster/member/list", {}, network=NETWORKS / member.network)["header"]["cluster_id"])

    with sampled(ask, interval):
        yield seen
    ask()
    assert len(seen) == 1
