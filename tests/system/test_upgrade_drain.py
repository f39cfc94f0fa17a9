"""A disruption budget blocks the drain of an upgrade."""

import pytest
import upgrades
from checks import cordoned
from commands import ROOT, assert_matches
from upgrades import upgrade
from workloads import disruption_budget, pod, pod_spec


@pytest.mark.topology("single")
@pytest.mark.consumes_cluster
@pytest.mark.timeout(2 * upgrades.TIMEOUT_SECONDS)
def test_blocked_worker_is_skipped_and_then_upgraded_with_a_forced_drain(cluster):
    kubectl, image = cluster.kubectl, cluster.image.successor()
    kubectl.apply(pod("lonely", pod_spec(nodeName="node1")), disruption_budget("lonely"))
    kubectl("wait", "poddisruptionbudget/lonely", "--for=jsonpath={.status.currentHealthy}=1")
    kubectl("apply", "--filename", ROOT / "tests/lib/tolerates-cordon.yaml")
    kubectl("wait", "deployment", "--selector=app=tolerant", "--for=condition=Available", "--timeout=60s")
    kubectl("cordon", "master1")
    reasons = {warning["reason"] for warning in cluster.kindling.json("upgrade", image.update, "--dry-run")["warning_details"]}
    assert reasons >= {"blocking-disruption-budget", "pod-without-controller", "empty-dir-data"}

    stopped = "stopped: node1: .*cannot evict default/lonely: PodDisruptionBudget default/lonely"
    output = upgrade(cluster, image.update, "--yes", "--drain-timeout", "1m", prints=stopped, exit=1)
    assert_matches(output, "warning: PodDisruptionBudget default/lonely", "warning: .*pod default/lonely")
    status = upgrades.rollout(cluster)
    assert (status["state"], status["reason"]) == ("stopped", "timed-out")
    # The upgrade undoes its own cordon, and keeps the operator's.
    assert cordoned(cluster) == {"master1"}

    kubectl("uncordon", "master1")
    cluster.kindling("rollout", "resume", "--skip", "node1")
    upgrades.watch(cluster)
    assert upgrades.nodes_in_state(cluster, "skipped") == {"node1"}
    kubectl("wait", "pod/lonely", "--for=condition=Ready", "--timeout=1s")
    assert_matches(cluster.kindling("rollout", "pause", exit=78).output, "cannot pause: .* has already finished")

    upgrade(cluster, image.update, "--yes", "--force-drain", "node1")
    kubectl("wait", "pod/lonely", "--for=condition=Ready", "--timeout=90s")
    upgrades.assert_all_run(cluster, image)
    assert cordoned(cluster) == set()
