"""`kindling status` on a healthy cluster of four real nodes, and of 1,000 simulated nodes.

Each simulated node has the node API's real TLS server, and replays the real cluster's responses with their delays. The simulation
does not show how a real API server slows down under the load of 1,000 nodes."""

from statistics import median
from typing import Any

import node_api
import system

# Each cluster's title, and its aim in seconds.
CLUSTERS = {"real": ("four real nodes", 3), "simulated": ("1,000 simulated nodes", 10)}


def measure(count: int) -> dict[str, Any]:
    node_api.build_simulator("status_at_scale")
    return {"seconds": system.measure("test_status", count)}


def text(result: dict[str, Any]) -> str:
    lines = ["kindling status"]
    for name, (title, aim) in CLUSTERS.items():
        runs = result["seconds"][name]
        lines.append(node_api.line(f"{title}, worst of {len(runs)} (median {median(runs):.1f})", max(runs), "s", aim))
    return "\n".join(lines)
