"""A NetworkPolicy is enforced, or `kindling status` reports it."""

from commands import eventually

POLICY = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {}}}"
QUEUE_RULE = "add table inet test; add chain inet test test; add rule inet test test queue"


def test_status_reports_a_policy_that_nothing_enforces(cluster, kubectl):
    def finding():
        (only,) = cluster.kindling.json("status", exit=1)["findings"]
        assert only["reason"] == "network-policy-not-enforced"
        return only["what"]

    kubectl.apply(POLICY)
    assert f"{kubectl.namespace}/deny: flannel alone" in eventually(finding)

    addons = '["flannel"]', '["flannel", "network-policies"]'
    cluster.kindling.edit(*addons)
    cluster.kindling("apply", "--yes")
    cluster.kubectl("--namespace=kube-system", "rollout", "status", "daemonset/kube-network-policies", "--timeout=180s")
    # The nodes use this host's kernel. The suite `network-policies` tests the enforcement in a VM.
    if "No such file" in cluster.workers[0].run("nft", "--check", QUEUE_RULE, exit=None).output:
        assert "needs nft_queue" in eventually(finding)
    else:
        cluster.wait_until_healthy()
    kubectl("delete", "networkpolicy", "deny")
    cluster.wait_until_healthy()

    cluster.kindling.edit(*reversed(addons))
    cluster.kindling("apply", "--yes")
    cluster.kubectl("--namespace=kube-system", "delete", "daemonset", "kube-network-policies", "--cascade=foreground")
