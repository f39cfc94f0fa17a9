# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Scenarios that bootstrap a cluster.

# shellcheck source=tests/lib/boot-faults.sh
. tests/lib/boot-faults.sh

# Scenario: All nodes boot at once and bootstrap the cluster.
bootstrap() {
    say "powering on all nodes at once: ${machines[*]}"
    [[ -z $spare && ${RUNTIME-} != crio ]] || up --prepare
    if [[ ${RUNTIME-} == crio ]]; then
        serve_registry
        push_all_images
    fi
    bring_up
    all_asserted "first boot"
    if [[ -n $operators_registry ]]; then
        [[ ${RUNTIME:-containerd} != containerd ]] || take_archive
        [[ ${RUNTIME-} == crio ]] || serve_registry
        within "images are pulled from the private registry with its credentials and CA, and through it as a mirror" 60 private_images_are_pulled
        eventually "the HTTP proxy received the external requests, and no internal ones" 1 proxy_is_asked_right
    fi
    eventually "a second run of the agent changes nothing" 1 clean_second_run
}

# The agent's next run imports an archive that was added to a node, and keeps only the unpacked layers.
take_archive() {
    local archives=$work/state/nodes/master1/var/lib/kindling/images
    mkdir -p "$archives"
    skopeo copy --quiet "docker-archive:$folder/images/tools-1.tar" "docker-archive:$archives/later.tar:kindling.test/later:1"
    inside master1 systemctl restart kindling.service
    within "an added archive is imported and pinned, and only its unpacked layers are kept" 60 archive_is_imported
}
archive_is_imported() {
    local packed
    inside master1 ctr --namespace k8s.io images ls | tee /dev/stderr | grep '^kindling.test/later:1 .*pinned=pinned' || return 1
    # containerd's garbage collector drops them a moment later.
    packed=$(inside master1 ctr --namespace k8s.io content ls | awk '$2 ~ /[MG]i?B$/')
    echo "packed beside containerd's snapshots: ${packed:-nothing}"
    [[ -z $packed ]]
}

# Scenario: The last worker is a VM whose first boot has a full disk and a wrong clock. It reports each, and joins once they are fixed.
form_with_faulty_vm() {
    local node=${nodes[-1]}
    local console=$work/vm-$node/console.log
    need_driver qemu
    # A later scenario might boot a container from this seed.
    printf '! systemd-detect-virt --container || exit\n(\n%s\n) &\n%s\nwait\n' "$(wrong_clock)" "$(full_disk)" | at_first_boot "$node"
    power_on_with_vm "$node"
    within "the VM reports its full disk" 120 grep -a 'FAILED.*No space left on device' "$console"
    within "it waits while its clock is in 2020" 180 grep -a 'clock: waiting: this node.s clock is wrong: 2020-01-01 is before' "$console"
    within "it reports a clock in the future" 120 grep -aE 'is not valid (at this node.s current time|according to this host.s clock)' "$console"
    vm_monitor "$node" quit
    boot_as_vm "$node"
    within "after a power cut has reset the clock, all nodes are Ready" 400 nodes_ready
    workload
    eventually "a test pod runs on each node" 90 workload_runs "${nodes[@]}"
    within "Service names resolve across nodes" 180 names_lead_elsewhere "${nodes[@]}"
    eventually "each kubelet streams exec, attach, logs and port-forward" 15 kubelets_stream "${nodes[@]}"
}
