"""The time of a manifest change, an encryption key rotation and an image upgrade, on three control plane nodes and a worker."""

import json
import os
import pathlib
import subprocess
from statistics import median
from typing import Any

import node_api

WORK = pathlib.Path("build/ha-stacked")
LOG = pathlib.Path("build/bench/day_two.log")
# Each operation's title, and its aim in seconds.
OPERATIONS = {
    "manifest": ("apply one manifest", 8),
    "key_rotation": ("rotate the encryption key", 140),
    "image_upgrade": ("upgrade only the image", 180),
}


def measure(count: int) -> dict[str, Any]:
    """Only the manifest change is repeated, because the other operations take minutes."""
    built = subprocess.run(["tests/kubernetes/build"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    version = pathlib.Path(built, "VERSION").read_text().strip()
    scenarios = ["bootstrap", *["time_manifest"] * count, "time_key_rotation", "time_image_upgrade"]
    with LOG.open("w") as log:
        command = ["tests/cluster/upgrade", "stacked", *scenarios]
        if subprocess.run(command, stdout=log, stderr=log, env=os.environ | {"FROM": version}, check=False).returncode:
            raise SystemExit(f"bench: an operation failed; see {LOG}")
    runs = [json.loads(line) for line in (WORK / "seconds").read_text().splitlines()]
    seconds = {name: [run["seconds"] for run in runs if run["name"] == name] for name in OPERATIONS}
    return {"seconds": seconds, "upgrade_requests": json.loads((WORK / "requests.json").read_text())}


def text(result: dict[str, Any]) -> str:
    lines = ["Day-two operations"]
    for name, (title, aim) in OPERATIONS.items():
        runs = result["seconds"][name]
        lines.append(node_api.line(f"{title}, median of {len(runs)} ({min(runs):.1f} to {max(runs):.1f})", median(runs), "s", aim))
    clients = [result["upgrade_requests"][kind] for kind in ("reads", "writes")]
    lost, sent = (sum(client[key] for client in clients) for key in ("lost", "requests"))
    gap = max(client["longest_silence_s"] for client in clients)
    return "\n".join([*lines, f"  the upgrade lost {lost} of {sent} API requests; the longest gap was {gap:g} s"])
