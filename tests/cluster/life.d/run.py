"""Runs steps on the cluster that tests/cluster/ha has started. plan.py describes the form of a step."""

import os
import sys
from contextlib import nullcontext

from model import Model
from operations import Step
from workloads import Workloads
from workstation import Failure, power, say

# These operations lose a node or recent data, so they may disrupt a workload.
DISRUPTIVE = {"restore", "undo", "stuck-restore", "replace", "delete-node", "power-cut", "shutdown"}
# These operations say themselves during which part the workloads must be unharmed.
PARTLY_DISRUPTIVE = {"rotate-identity", "replace-after-rotation"}


def run(model, text, copies):
    operation, _, circumstance = text.partition("+")
    (name, _, argument), (kind, _, value) = operation.partition("="), circumstance.partition("=")
    step = Step(
        model,
        argument,
        stale=copies[int(value) - 1].copy(f"colleague-{model.step}") if kind == "stale" else None,
        off=value if kind == "off" else None,
        race=kind == "race",
    )
    if step.stale and int(value) <= model.rotated_at:
        step.replace_previous_keys()
    if step.off:
        power("off", step.off)
    with nullcontext() if step.off or name in DISRUPTIVE | PARTLY_DISRUPTIVE else model.workloads_unharmed():
        getattr(step, name.replace("-", "_"))()
    if step.off:
        step.power_on()
        step.wait_until_ready()


def main(steps):
    model, copies = Model(), []
    if os.environ.get("WORKLOADS"):
        model.workloads = Workloads(model.main)
    for model.step, text in enumerate(steps, 1):
        say(f"step {model.step} of {len(steps)}: {text}")
        try:
            copies.append(model.main.copy(f"before-{model.step}"))
            model.write_secret()
            run(model, text, copies)
            model.check()
        except Failure as failure:
            sys.exit(f"FAILED: step {model.step}, {text}: {failure}\nreplay: tests/cluster/life --replay {' '.join(steps[: model.step])}")
    say(f"all {len(steps)} steps have passed")


if __name__ == "__main__":
    main(sys.argv[1:])
