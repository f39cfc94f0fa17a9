"""The bootstrap time of three control plane nodes and a worker, with and without the hardened profile, in alternating runs."""

import os
import sys
from typing import Any

import formation
import report
import run

# The modules above have no type annotations.
# mypy: allow-untyped-calls

MAX_RATIO = 1.10
# What each profile omits from the default cluster file.
PROFILES = {"stock": [formation.HARDENING], "hardened": []}
FIGURES = {"cluster_ready": "all Nodes Ready", "all_done": "all agents finished"}


def measure(count: int) -> dict[str, Any]:
    planes = os.environ.get("PLANES", "3")
    if planes not in ("1", "3"):
        raise SystemExit(f"bench: PLANES={planes} is not supported; use 1 or 3")
    run.need_tools("machines")
    nodes = [formation.MORE_CONTROL_PLANES] if planes == "1" else []
    clusters = [
        formation.Formation(name, *formation.render(f"build/bench-hardening-{name}", *nodes, *omitted))
        for name, omitted in PROFILES.items()
    ]
    runs = []
    for number in range(1, count + 1):
        for cluster in clusters:
            figures = cluster.form(number)
            outcome = f"FAILED: {figures['failed']}" if figures["failed"] else f"finished after {figures['all_done']:.1f} s"
            print(f"run {number} of {count}, {cluster.name}: {outcome}", file=sys.stderr, flush=True)
            runs.append(figures)
        # The second cluster finds warmer caches.
        clusters.reverse()
    ways = {name: formation.summary(name, runs) for name in PROFILES}
    return {"runs_each": count, "control_planes": int(planes), "ways": ways, "runs": runs}


def text(result: dict[str, Any]) -> str:
    stock, hardened = result["ways"]["stock"], result["ways"]["hardened"]
    rows = [["", *PROFILES, "change"], ["failed runs", str(stock["failures"]), str(hardened["failures"])]]
    met = not stock["failures"] and not hardened["failures"]
    for key, title in FIGURES.items():
        rows.append([title, report.cell(stock[key], 1), report.cell(hardened[key], 1)])
        if stock[key] and hardened[key]:
            ratio = hardened[key]["median"] / stock[key]["median"]
            rows[-1].append(f"{ratio - 1:+.1%}")
            met = met and ratio <= MAX_RATIO
    planes = "One control plane node" if result["control_planes"] == 1 else "Three control plane nodes"
    return "\n".join([
        f"{planes} and a worker, seconds from power-on, median (worst) of {result['runs_each']} alternating runs each",
        *report.table(rows),
        f"Aim, no failed run and at most {MAX_RATIO - 1:.0%} slower with the hardened profile: {'met' if met else 'MISSED'}",
        *report.trust(result["runs"], f"machines, {result['cpus']} CPUs"),
    ])
