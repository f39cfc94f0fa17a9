"""`kindling apply --cluster`: a flag change on three control plane nodes, and a dry run on 1,000 simulated nodes."""

from typing import Any

import node_api
import system

FLAG_AIM_SECONDS = 180
DRY_RUN_AIM_SECONDS = 15


def measure(count: int) -> dict[str, Any]:
    node_api.build_simulator()
    dry_runs = [node_api.simulate(0, "apply") for _ in range(count)]
    flags = system.measure("test_flag", count)["seconds"]
    return {"flag_seconds": flags, "dry_run_seconds": dry_runs}


def text(result: dict[str, Any]) -> str:
    rows = [
        ("an API server flag on three control plane nodes", result["flag_seconds"], FLAG_AIM_SECONDS),
        ("a dry run on 1,000 nodes", result["dry_run_seconds"], DRY_RUN_AIM_SECONDS),
    ]
    lines = [node_api.line(f"{title}, worst of {len(runs)}", max(runs), "s", aim) for title, runs, aim in rows]
    return "\n".join(["Configuration changes", *lines])
