"""Runs sequences of operations on one hardened cluster, and checks it against a model after each step. life/plan.py describes a step.

SEEDS="1 2 3" selects the random sequences, and STEPS= their length. REPLAY="STEP..." runs the steps that a failure has printed.
"""

import os
from contextlib import nullcontext

import pytest
from checks import assert_pod_network, assert_working
from commands import log
from life import plan
from life.model import Model
from life.operations import Step
from life.workloads import Workloads
from life.workstation import Directory

pytestmark = [pytest.mark.topology("ha"), pytest.mark.consumes_cluster, pytest.mark.timeout(3 * 3600)]

# These operations lose a node or recent data, so they may disrupt a workload.
DISRUPTIVE = {"restore", "undo", "stuck-restore", "replace", "delete-node", "power-cut", "shutdown"}
# These operations say themselves during which part the workloads must be unharmed.
PARTLY_DISRUPTIVE = {"rotate-identity", "replace-after-rotation"}
SEQUENCES = {
    "stale-files": "snapshot apply=manifest add-operator recover-secrets apply+stale=1 revoke-operator+stale=1 stuck-restore=0 "
    "delete-node=cp3 restore=0",
    "encryption-keys": "snapshot apply=manifest add-operator rotate=retire snapshot recover-secrets add-operator apply+stale=1 "
    "revoke-operator+stale=1 rotate+stale=1 destroy-key=0 restore=1+off=cp3 stuck-restore=1 delete-node=cp3",
}
# These have a user's workloads, which no voluntary operation may harm.
OBSERVED_SEQUENCES = {
    "paused-rotation": "pause-rotation=ca restore=0 replace-after-rotation=cp3",
    "reverted-rotation": "revert-rotation=front-proxy-ca",
    **{
        f"seed-{seed}": " ".join(plan.sequence(int(seed), int(os.environ.get("STEPS", "15"))))
        for seed in os.environ.get("SEEDS", "2").split()
    },
    **({"replay": os.environ["REPLAY"]} if os.environ.get("REPLAY") else {}),
}


def run_step(model, text, copies):
    operation, _, circumstance = text.partition("+")
    (name, _, argument), (kind, _, value) = operation.partition("="), circumstance.partition("=")
    stale = copies[int(value) - 1].copy(f"colleague-{model.step}") if kind == "stale" else None
    step = Step(model, argument, stale=stale, off=value if kind == "off" else None, race=kind == "race")
    if step.stale and int(value) <= model.rotated_at:
        step.replace_previous_keys(int(value))
    if step.off:
        model.power("off", step.off)
    with nullcontext() if step.off or name in DISRUPTIVE | PARTLY_DISRUPTIVE else model.workloads_unharmed():
        getattr(step, name.replace("-", "_"))()
    if step.off:
        step.power_on()
        step.wait_until_ready()


@pytest.mark.parametrize("name", SEQUENCES | OBSERVED_SEQUENCES)
def test_sequence(cluster, name):
    steps, model, copies = (SEQUENCES | OBSERVED_SEQUENCES)[name].split(), Model(Directory(cluster, cluster.directory)), []
    assert_pod_network(cluster)
    if name in OBSERVED_SEQUENCES:
        model.workloads = Workloads(model.main)
    for model.step, text in enumerate(steps, 1):
        log.info("step %d of %d: %s", model.step, len(steps), text)
        print(f'make life REPLAY="{" ".join(steps[: model.step])}"')
        copies.append(model.main.copy(f"before-{model.step}"))
        model.write_secret()
        run_step(model, text, copies)
        model.check()
    assert_working(cluster)
