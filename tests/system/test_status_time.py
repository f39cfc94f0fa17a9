"""Measures `kindling status` for tools/bench.d/status.py, which builds the simulator and prints the result."""

import json
import os
import time

import pytest
from commands import ROOT, eventually, run
from workloads import is_ready, pod
from workstation import BINARY

RUNS = int(os.environ.get("RUNS", "3"))
SIMULATOR = ROOT / os.environ.get("SIMULATOR", "target/release/examples/status_at_scale")
RESULT = ROOT / "build/bench/status-seconds.json"
# The simulator copies them with the worker.
USER_PODS = 10
TIMEOUT_SECONDS = 3600


def timed_status(cluster):
    start = time.monotonic()
    assert cluster.kindling.json("status")["state"] == "healthy"
    return time.monotonic() - start


@pytest.mark.topology("health", addons="local-path")
@pytest.mark.timeout(TIMEOUT_SECONDS)
def test_time_of_status(cluster, kubectl, tmp_path):
    kubectl.apply(*(pod(f"application-{index}") for index in range(USER_PODS)))
    eventually(lambda: all(is_ready(it) for it in kubectl.items("pods")), 300)
    real = [timed_status(cluster) for _ in range(RUNS)]
    simulated = run(*cluster.gateway, SIMULATOR, BINARY, cluster.directory, tmp_path, RUNS, timeout=TIMEOUT_SECONDS)
    RESULT.parent.mkdir(exist_ok=True)
    RESULT.write_text(json.dumps({"real": real, "simulated": json.loads(simulated.stdout)}))
