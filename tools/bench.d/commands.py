"""Each command that has no benchmark of its own: on cluster files with 5 and with 1,003 nodes, and on a running cluster."""

import os
import pathlib
import subprocess
import tempfile
import time
from statistics import median
from typing import Any

import system

LOG = pathlib.Path("build/bench/commands.log")
WORKERS = (2, 1000)
OFFLINE = [
    "check",
    "plan --node worker-1",
    "render",
    "render",
    "render --node worker-1",
    "kubeconfig",
    "secrets renew",
    "secrets rotate-encryption-key",
    "secrets recipients list",
    "explain",
    "schema cluster",
]


def write_cluster(directory: pathlib.Path, workers: int) -> None:
    (directory / "cluster.toml").write_text(f"""\
version = 1
name = "timed"
kubernetes = "v1.37.4"
pods = "10.128.0.0/9"

[endpoint]
vip = "10.0.0.10"
by = "stacked"

[network]
gateway = "10.0.0.1"
dns = ["10.0.0.1"]

[nodes]
cp1 = {{ role = "control-plane", address = "10.0.0.11/16" }}
cp2 = {{ role = "control-plane", address = "10.0.0.12/16" }}
cp3 = {{ role = "control-plane", address = "10.0.0.13/16" }}

[pools.worker]
count = {workers}
addresses = "10.0.1.1-10.0.8.254/16"
""")


def time_offline(workers: int) -> dict[str, float]:
    """The commands run in a network namespace without interfaces, so that they dial no address."""
    seconds: dict[str, float] = {}
    with tempfile.TemporaryDirectory() as directory, LOG.open("a") as log:
        for command in ["new . --example demo", *OFFLINE]:
            start = time.monotonic()
            arguments = ["unshare", "--net", os.environ["KINDLING"], *command.split()]
            if subprocess.run(arguments, cwd=directory, stdout=log, stderr=log, check=False).returncode:
                raise SystemExit(f"bench: kindling {command} failed; see {LOG}")
            seconds[f"{command}, again" if command in seconds else command] = time.monotonic() - start
            if command.startswith("new"):
                write_cluster(pathlib.Path(directory), workers)
    return seconds


def measure(count: int) -> dict[str, Any]:
    """The commands on the running cluster run once, because some take minutes."""
    LOG.write_text("")
    offline = {workers: [time_offline(workers) for _ in range(count)] for workers in WORKERS}
    return {"offline": offline, "live": system.measure("test_commands")}


def text(result: dict[str, Any]) -> str:
    small, large = result["offline"].values()
    lines = [f"Seconds with {WORKERS[0] + 3} and {WORKERS[1] + 3} nodes, without a cluster; median of {len(small)}"]
    for name in small[0]:
        lines.append(f"  {name:32}" + "".join(f"{median(run[name] for run in runs):8.2f}" for runs in (small, large)))
    lines.append("Seconds on three control plane nodes and a worker")
    return "\n".join(lines + [f"  {name:32}{seconds:8.1f}" for name, seconds in result["live"].items()])
