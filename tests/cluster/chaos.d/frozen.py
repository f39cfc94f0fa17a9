"""Proofs of tests/cluster/formation: a machine is frozen in the middle of each thing that a Lease guards, for longer than the Lease
lives. Another one holds the Lease when it thaws, and it must not go on to its next effect."""

import concurrent.futures
import contextlib
import json
import time

# Seconds: a Lease lives for 30.
FROZEN = 35
MEMBERS, RENEWAL = "kindling-etcd-join", "kindling-control-plane"
# What a renewal says in the middle of each of its effects, and the program that the next one would stop.
RENEWING = {"running `kubeadm certs renew`": "etcd", "etcd is starting": "kube-apiserver", "node's API server is not ready": None}


def give(proof, lease, holder):
    """Another control plane would take the Lease in the same way. This one stays until the test has looked."""
    file = proof.machines.folder / "lease.json"
    file.write_text(json.dumps({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
                                "metadata": {"name": lease, "namespace": "kube-system"}, "spec": {"holderIdentity": holder}}))
    proof.ask_api("cp1", "apply", "--server-side", "--force-conflicts", "--validate=false", "-f", file)


@contextlib.contextmanager
def frozen(proof, name):
    proof.machines.freeze(name, True)
    try:
        time.sleep(FROZEN)
        yield
    finally:
        proof.machines.freeze(name, False)


class Command:
    """kindling, as typed on the console of cp3."""

    def __init__(self, proof, words):
        self.proof, self.log = proof, proof.disk("cp3") / "var/log/typed"
        self.log.write_text("")
        self.end = concurrent.futures.ThreadPoolExecutor(1).submit(
            proof.machines.inside, "cp3", "systemd-run", "--wait", "--property=StandardOutput=append:/var/log/typed",
            "kindling", *words.split(), check=False, timeout=600)

    def says(self, text):
        self.proof.until(f"cp3 says {text!r}", lambda: self.end.done() or text in self.log.read_text(), 300)
        self.proof.expect(text in self.log.read_text(), f"it ended without {text!r}: {self.log.read_text()}")

    def ends_with(self, text):
        self.end.result()
        self.says(text)


def form(proof):
    proof.on(*proof.names)
    wrong = proof.machines.wait(300)
    proof.expect(not wrong, wrong)


def members(proof):
    """Whether each member of etcd has a vote, by its ID."""
    return {member["ID"]: not member.get("isLearner") for member in proof.machines.ask_etcd("cp1", by_majority=True)["members"]}


def while_making(proof):
    """Another control plane completes the cluster, and the first one leaves that as it is."""
    proof.on(*proof.names)
    holder = proof.holder()
    other = next(name for name in proof.names if name != holder)

    def note():
        return proof.ask_api(other, "get", "configmap", "-n", "kube-system", "kindling-formation", "-o", "json")

    with frozen(proof, holder):
        proof.until("another one completes the cluster", lambda: proof.has_note(other))
        before = note()
    proof.waits(holder, "lost the Lease kindling-formation")
    proof.expect(note() == before, f"{holder} changed the note that the cluster is made")


def while_renewing(proof):
    """It stops no further part of its control plane, and the next renewal completes this one."""
    form(proof)
    for effect, program in RENEWING.items():
        def process():
            # The controller manager and the scheduler end by themselves after a freeze, if they led.
            return program and proof.machines.inside("cp3", "pidof", program)

        before, renewal = process(), Command(proof, "certs renew --force")
        renewal.says(effect)
        with frozen(proof, "cp3"):
            give(proof, RENEWAL, "another")
        renewal.ends_with(f"lost the Lease {RENEWAL}")
        later = renewal.log.read_text().partition(effect)[2]
        proof.expect(process() == before and "load the new certificates" not in later, f"after {effect!r} it went on: {later}")
        give(proof, RENEWAL, "")
    Command(proof, "certs renew").ends_with("renewed the certificates and")


def while_changing_members(proof):
    """A reset removes no member; with a new disk the machine adds none with a vote, and gives none to its learner."""
    form(proof)
    leave(proof)
    moments = {"the old member is removed": lambda: old.keys() - members(proof).keys(),
               "the new member is announced": lambda: members(proof).keys() - old.keys()}
    for moment, has_come in moments.items():
        # A disk for each moment: a freeze that comes late is past both, and the next run needs no Lease for a learner that runs.
        proof.machines.power("off", "cp3")
        proof.until("the two others have a leader", lambda: proof.has_note("cp1"))
        old = members(proof)
        proof.machines.power("new-disk", "cp3")
        proof.until(moment, has_come)
        with frozen(proof, "cp3"):
            give(proof, MEMBERS, "another")
            before, said = members(proof), len(proof.console("cp3"))
        proof.until("cp3 says that it lost the lease", lambda: f"lost the Lease {MEMBERS}" in proof.console("cp3")[said:], 60)
        # A kubeadm that ran before the freeze thaws with the agent, and may announce its learner before it is ended.
        after = {member: votes for member, votes in members(proof).items() if votes or member in before}
        proof.expect(after == before, f"frozen when {moment}, it changed {before} to {after}")
        give(proof, MEMBERS, "")


def leave(proof):
    before = members(proof)
    give(proof, MEMBERS, "another")
    reset = Command(proof, "reset --yes")
    reset.says("another is adding its etcd member")
    # A reset holds the Lease for milliseconds, unless the first members that it asks are silent.
    first = ",".join(proof.machines.nodes[name]["address"] for name in ("cp3", "cp1"))
    silence = ["OUTPUT", "-p", "tcp", "-d", first, "--dport", "2379", "-j", "DROP"]
    proof.machines.inside("cp3", "iptables", "-I", *silence)
    give(proof, MEMBERS, "")
    proof.until("the reset holds the Lease", lambda: "cp3" in proof.machines.holders("cp1"))
    with frozen(proof, "cp3"):
        proof.machines.inside("cp3", "iptables", "-D", *silence)
        give(proof, MEMBERS, "another")
    reset.ends_with(f"lost the Lease {MEMBERS}")
    proof.expect(members(proof) == before, "the reset removed its member")
    give(proof, MEMBERS, "")
