"""An upgrade to the next minor version of Kubernetes."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from commands import log
from images import BAKE_TIMEOUT_SECONDS

UPGRADE_TIMEOUT_SECONDS = 2700
# kubeadm waits 300 s for the endpoint. A reboot of the endpoint's node takes much less.
MAX_OUTAGE_SECONDS = 240
PROBE_INTERVAL_SECONDS = 3


def longest_outage(kubectl, finished):
    longest, last_response = 0, time.monotonic()
    while not finished.wait(PROBE_INTERVAL_SECONDS):
        responded = kubectl("get", "--raw=/readyz", "--request-timeout=10s", exit=None).returncode == 0
        longest = max(longest, time.monotonic() - last_response)
        last_response = time.monotonic() if responded else last_response
    return longest


@pytest.mark.topology("node-as-endpoint", kubernetes="v1.36.3")
@pytest.mark.consumes_cluster
@pytest.mark.timeout(UPGRADE_TIMEOUT_SECONDS + BAKE_TIMEOUT_SECONDS)
def test_minor_upgrade_succeeds_if_the_endpoint_is_one_of_three_nodes(cluster):
    assert "the endpoint reaches only cp1" in cluster.kindling("check").output
    image, finished = cluster.image.successor(), threading.Event()

    with ThreadPoolExecutor() as pool:
        outage = pool.submit(longest_outage, cluster.kubectl, finished)
        try:
            status = cluster.kindling.json_lines("upgrade", image.update, "--yes", timeout=UPGRADE_TIMEOUT_SECONDS)[-1]
        finally:
            finished.set()

    log.info("the longest API outage lasted %d s", outage.result())
    assert status["state"] == "done"
    assert outage.result() < MAX_OUTAGE_SECONDS
    assert cluster.kubectl.json("version")["serverVersion"]["gitVersion"] == image.kubernetes != cluster.image.kubernetes
    assert {node["status"]["nodeInfo"]["kubeletVersion"] for node in cluster.kubectl.items("nodes")} == {image.kubernetes}
    cluster.kindling("status")
