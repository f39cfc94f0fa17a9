# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Upgrade scenarios for the topology `single`, with the worker in a VM. `DISKS=1 tests/cluster/upgrade` runs them.
. tests/lib/vm-upgrade.sh

# Scenario: The cluster bootstraps with a worker VM whose kubelet will not start in the next image.
form_for_vm_upgrade() {
    allow_for_emulation
    failing_kubelet | at_first_boot node1
    power_on_with_vm node1
    within "all nodes are Ready" 400 nodes_ready
    eventually "the worker runs the image from its dm-verity slot" 60 runs_from_slot node1 "$image"
    # The health checks of an upgrade ignore a pod that was not ready before it.
    within "flannel is ready on both nodes" 120 kubectl -n kube-flannel wait pods --all --for=condition=Ready --timeout=5s
    kubectl create configmap written-before
    within "the cluster can be upgraded" 120 upgrade_command "$UPDATE_FROM" --dry-run
}

# Scenario: The worker VM does not become Ready with the new image, and rolls back after three attempts.
vm_never_ready() {
    expect_automatic_rollback node1 "$UPDATE_FROM" --yes --health-timeout "$((5 * slow))m"
    expect_three_timeouts "$work/vm-node1/console.log"
    eventually "the control plane node runs the new image" 1 runs_image master1 "$(<"$UPDATE_FROM/../version")"
}

# Scenario: The upgrade is resumed, and completes on the worker VM.
vm_upgraded() {
    ends_with 0 '^done' resume "$UPDATE_FROM"
    expect_new_slot node1
    expect_working_cluster
}
