"""Whatever happens while three control plane nodes bootstrap, there is at most one cluster, and all nodes end up in it."""

import json
import time
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

import disturbances
import etcd
import pytest
from checks import assert_members, assert_nodes_ready, cluster_uid
from commands import eventually, retry
from disturbances import agent_state, own_kubectl

pytestmark = [pytest.mark.topology("three"), pytest.mark.timeout(1800)]

# A Lease lives for 30 s, and a node waits no longer for one that is late.
CUT_SECONDS, FROZEN_SECONDS, LATE_SECONDS = 45, 35, 120
WAITS = "cannot determine whether a cluster already exists"
MEMBERS_LEASE, RENEWAL_LEASE = "kindling-etcd-join", "kindling-control-plane"

# The moments are short.
as_soon_as = partial(eventually, seconds=180, interval=0.1)


def assert_formed(cluster):
    eventually(lambda: {agent_state(node) for node in cluster.nodes} == {"done"}, 600)
    retry(lambda: assert_members(cluster), 600)
    retry(lambda: assert_nodes_ready(cluster), 600)
    retry(lambda: cluster_uid(cluster))


@contextmanager
def forming(cluster):
    """Starts with all nodes off, and yields the IDs of the clusters that have been seen."""
    cluster.up("--prepare")
    with disturbances.exactly_one_cluster(cluster) as seen:
        yield seen
        assert_formed(cluster)


def completion_note(node):
    return own_kubectl(node).json("get", "configmap", "kindling-formation", "--namespace=kube-system")


MOMENTS = {
    "etcd-log": lambda node: node.path("/var/lib/etcd/member/wal").exists(),
    "api": lambda node: own_kubectl(node)("get", "--raw=/readyz", exit=None).returncode == 0,
    "complete": lambda node: own_kubectl(node)("get", "configmap/kindling-formation", "-n", "kube-system", exit=None).returncode == 0,
}


def first_at(cluster, is_there):
    nodes = cluster.nodes
    return as_soon_as(lambda: next(filter(is_there, nodes), None))


def isolate_all(cluster):
    for node in cluster.nodes:
        disturbances.set_port(node, "nomaster")


# Partitions before etcd runs are in agent/tests/agent/formation.rs.
@pytest.mark.parametrize(("who", "moment"), [*(("first", moment) for moment in MOMENTS), ("all", "etcd-log")])
def test_nodes_are_cut_off(unstarted, who, moment):
    with forming(unstarted):
        unstarted.power("on", unstarted.nodes)
        first = first_at(unstarted, MOMENTS[moment])
        disturbances.partition([first]) if who == "first" else isolate_all(unstarted)
        time.sleep(CUT_SECONDS)
        disturbances.heal(unstarted)


def test_nodes_that_reach_nobody_wait(unstarted):
    with forming(unstarted) as seen:
        unstarted.power("on", unstarted.nodes)
        isolate_all(unstarted)
        for node in unstarted.nodes:
            node.wait_for_console(WAITS, 60)
        time.sleep(CUT_SECONDS)
        assert seen == set()
        disturbances.heal(unstarted)


@pytest.mark.parametrize("start", ["on", "new-disk"])
def test_node_that_loses_power_after_the_vote_joins_later(unstarted, start):
    first, *_, late = unstarted.nodes
    with forming(unstarted):
        unstarted.power("on", unstarted.nodes)
        as_soon_as(late.path("/var/lib/kindling/formation.json").exists)
        late.power("off")
        as_soon_as(lambda: completion_note(first))
        time.sleep(LATE_SECONDS)
        late.power(start)
        if start == "new-disk":
            late.wait_for_console("joining", 120)


def test_node_with_another_clusters_seed_takes_no_part_and_joins_with_its_own(unstarted):
    *others, foreign = unstarted.nodes
    other = replace(unstarted.kindling, directory=unstarted.work / "other")
    unstarted.kindling("new", other.directory)
    other.cluster_file.write_text(unstarted.kindling.cluster_file.read_text())
    other("render")
    with forming(unstarted):
        foreign.attach_seed(other.directory / "seeds")
        unstarted.power("on", unstarted.nodes)
        foreign.wait_for_console("does not belong to this cluster", 120)
        as_soon_as(lambda: completion_note(others[0]))
        foreign.power("off")
        foreign.power("new-disk")
        foreign.wait_for_console("joining the existing cluster", 120)


def node_in_the_setup(cluster):
    """Returns the node that runs the one-time setup, and another one.

    Holding the Lease is not enough: a node that is frozen earlier may find the setup complete, and never check its Lease.
    """
    cluster.power("on", cluster.nodes)
    first_at(cluster, MOMENTS["etcd-log"])
    holder = first_at(cluster, lambda node: "running kubeadm init: tokens" in node.console)
    return holder, next(node for node in cluster.nodes if node != holder)


def test_another_node_completes_the_setup_after_a_power_cut(unstarted):
    with forming(unstarted):
        holder, other = node_in_the_setup(unstarted)
        holder.power("off")
        as_soon_as(lambda: completion_note(other))
        holder.power("on")


@contextmanager
def frozen_beyond_its_lease(node):
    with disturbances.frozen(node):
        time.sleep(FROZEN_SECONDS)
        yield


def test_frozen_node_leaves_the_setup_that_another_has_completed(unstarted):
    with forming(unstarted):
        holder, other = node_in_the_setup(unstarted)
        with frozen_beyond_its_lease(holder):
            before = as_soon_as(lambda: completion_note(other))
        holder.wait_for_console("lost the Lease kindling-formation", 60)
        assert completion_note(other) == before


def give_lease(cluster, name, holder):
    """Another node would take the Lease in the same way. This holder stays until the test has looked."""
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": name}, "spec": {"holderIdentity": holder}}
    kubectl = own_kubectl(cluster.nodes[0]).in_namespace("kube-system")
    retry(lambda: kubectl("apply", "--server-side", "--force-conflicts", "--validate=false", "--filename=-", input=json.dumps(lease)), 30)


def typed(node, *arguments):
    """Starts `kindling` in a unit, which is frozen with its node."""
    return node.started("systemd-run", "--wait", "--pipe", "--quiet", "kindling", *arguments)


def test_frozen_renewal_stops_no_further_component(unstarted):
    node = unstarted.nodes[-1]
    # What a renewal prints in each of its effects, and the program that the next one would stop.
    effects = {"running `kubeadm certs renew`": "etcd", "etcd is starting": "kube-apiserver", "node's API server is not ready": None}
    with forming(unstarted):
        unstarted.power("on", unstarted.nodes)
        assert_formed(unstarted)
        for effect, program in effects.items():
            before = program and node.run("pidof", program).stdout
            with typed(node, "certs", "renew", "--force") as renewal:
                renewal.read_until(effect)
                with frozen_beyond_its_lease(node):
                    give_lease(unstarted, RENEWAL_LEASE, "another")
                later = renewal.finish(exit=None).partition(effect)[2]
            assert f"lost the Lease {RENEWAL_LEASE}" in later and "load the new certificates" not in later
            assert (program and node.run("pidof", program).stdout) == before
            give_lease(unstarted, RENEWAL_LEASE, "")
        assert "renewed the certificates and" in node.run("kindling", "certs", "renew").output


def votes(cluster):
    """Returns whether each etcd member has a vote, by its ID."""
    members = etcd.ask(cluster.nodes[0], "/v3/cluster/member/list", {"linearizable": True})["members"]
    return {member["ID"]: not member.get("isLearner") for member in members}


def freeze_a_reset(cluster):
    first, node, before = cluster.nodes[0], cluster.nodes[-1], votes(cluster)
    # A reset holds the Lease for milliseconds, unless the first members that it asks are silent.
    silence = ["OUTPUT", "-p", "tcp", "-d", f"{node.address},{first.address}", "--dport", 2379, "-j", "DROP"]
    give_lease(cluster, MEMBERS_LEASE, "another")
    with typed(node, "reset", "--yes") as reset:
        reset.read_until("another is adding its etcd member")
        node.run("iptables", "-I", *silence)
        give_lease(cluster, MEMBERS_LEASE, "")
        as_soon_as(lambda: node.name in disturbances.lease_holders(first))
        with frozen_beyond_its_lease(node):
            node.run("iptables", "-D", *silence)
            give_lease(cluster, MEMBERS_LEASE, "another")
        assert f"lost the Lease {MEMBERS_LEASE}" in reset.finish(exit=None)
    assert votes(cluster) == before
    give_lease(cluster, MEMBERS_LEASE, "")


def freeze_a_join(cluster, has_come):
    node = cluster.nodes[-1]
    node.power("off")
    old = as_soon_as(lambda: votes(cluster)).keys()
    node.power("new-disk")
    as_soon_as(lambda: has_come(old, votes(cluster).keys()))
    with frozen_beyond_its_lease(node):
        give_lease(cluster, MEMBERS_LEASE, "another")
        before, printed = votes(cluster), len(node.console)
    eventually(lambda: f"lost the Lease {MEMBERS_LEASE}" in node.console[printed:], 60)
    # A kubeadm that ran before the freeze thaws with the agent, and may announce its learner before it is ended.
    assert {member: has_vote for member, has_vote in votes(cluster).items() if has_vote or member in before} == before
    give_lease(cluster, MEMBERS_LEASE, "")


def test_frozen_node_neither_removes_nor_promotes_a_member(unstarted):
    with forming(unstarted):
        unstarted.power("on", unstarted.nodes)
        assert_formed(unstarted)
        freeze_a_reset(unstarted)
        # A new disk for each moment: a freeze that comes late is past both.
        freeze_a_join(unstarted, lambda old, now: old - now)
        freeze_a_join(unstarted, lambda old, now: now - old)
