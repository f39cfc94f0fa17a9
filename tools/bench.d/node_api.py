"""The node API: its idle memory on real nodes, and `kindling node status` for 1,000 simulated nodes."""

import json
import os
import subprocess
import tempfile
from typing import Any

import system

KINDLING = os.environ.get("KINDLING", "target/release/kindling")
MEMORY_AIM_MB = 10
STATUS_AIM_SECONDS = 10


def simulate(unresponsive: int, what: str = "status") -> float:
    with tempfile.TemporaryDirectory() as directory:
        command = ["target/release/examples/thousand_nodes", KINDLING, directory, str(unresponsive), what]
        output = subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=300).stdout
    return float(json.loads(output)["seconds"])


def build_simulator(name: str = "thousand_nodes") -> None:
    subprocess.run(["image/cargo", "build", "--locked", "--release", "--features=simulations", f"--example={name}"], check=True)


def measure(count: int) -> dict[str, Any]:
    build_simulator()
    seconds = {hung: [simulate(hung) for _ in range(count)] for hung in (0, 100)}
    return {"status_seconds": seconds, "memory_mb": system.measure("test_memory_of_the_node_api")}


def line(title: str, value: float, unit: str, aim: int) -> str:
    return f"  {title}: {value:.1f} {unit} (aim < {aim}: {'met' if value < aim else 'MISSED'})"


def text(result: dict[str, Any]) -> str:
    lines = ["The node API"]
    for name, megabytes in result["memory_mb"].items():
        lines.append(line(f"idle resident memory on {name}", megabytes, "MB", MEMORY_AIM_MB))
    for hung, runs in result["status_seconds"].items():
        title = f"status of 1,000 nodes, {hung} of them hung, worst of {len(runs)}"
        lines.append(line(title, max(runs), "s", STATUS_AIM_SECONDS))
    return "\n".join(lines)
