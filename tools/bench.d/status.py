"""`kindling status` on a healthy cluster of four real nodes, and of 1,000 simulated nodes."""

import json
import os
import pathlib
import subprocess
from statistics import median
from typing import Any

import node_api

LOG = pathlib.Path("build/bench/status.log")
# Each cluster's title, and its aim in seconds.
CLUSTERS = {"real": ("four real nodes", 3), "simulated": ("1,000 simulated nodes", 10)}


def measure(count: int) -> dict[str, Any]:
    node_api.build_simulator("status_at_scale")
    with LOG.open("w") as log:
        command = ["tests/system/run", "tests/system/test_status_time.py"]
        if subprocess.run(command, stdout=log, stderr=log, env=os.environ | {"RUNS": str(count)}, check=False).returncode:
            raise SystemExit(f"bench: the measurement failed; see {LOG}")
    return {"seconds": json.loads(pathlib.Path("build/bench/status-seconds.json").read_text())}


def text(result: dict[str, Any]) -> str:
    lines = ["kindling status"]
    for name, (title, aim) in CLUSTERS.items():
        runs = result["seconds"][name]
        lines.append(node_api.line(f"{title}, worst of {len(runs)} (median {median(runs):.1f})", max(runs), "s", aim))
    return "\n".join(lines)
