"""The time of a manifest change, an encryption key rotation and an image upgrade, on three control plane nodes and a worker."""

from statistics import median
from typing import Any

import node_api
import system

# Each operation's title, and its aim in seconds.
OPERATIONS = {
    "manifest": ("apply one manifest", 8),
    "key_rotation": ("rotate the encryption key", 140),
    "image_upgrade": ("upgrade only the image", 180),
}


def measure(count: int) -> dict[str, Any]:
    """Only the manifest change is repeated, because the other operations take minutes."""
    return dict(system.measure("test_day_two", count))


def text(result: dict[str, Any]) -> str:
    lines = ["Day-two operations"]
    for name, (title, aim) in OPERATIONS.items():
        runs = result["seconds"][name]
        lines.append(node_api.line(f"{title}, median of {len(runs)} ({min(runs):.1f} to {max(runs):.1f})", median(runs), "s", aim))
    clients = [result["upgrade_requests"][kind] for kind in ("reads", "writes")]
    lost, sent = (sum(client[key] for client in clients) for key in ("lost", "requests"))
    gap = max(client["longest_silence_s"] for client in clients)
    return "\n".join([*lines, f"  the upgrade lost {lost} of {sent} API requests; the longest gap was {gap:g} s"])
