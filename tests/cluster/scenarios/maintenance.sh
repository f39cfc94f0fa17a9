# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Changes in the hypervisor and a starved node, as docs/maintenance.md describes.

# Injects a fault or observes, through a privileged pod in the node's namespaces.
on_vm() { kubectl -n kube-system exec on-vm -- nsenter -t 1 -m sh -ec "$1"; }
vm_has_more_than() { # MOUNT MIB
    on_workstation kindling node disk node1 --json | jq -e --arg mount "$1" ".nodes[0].result[] | select(.mount == \$mount) | debug | .bytes > $2 * 1048576"
}
uses_less_than() { (($(du -m "$work/$1" | cut -f 1 | tee /dev/stderr) < $2)); } # FILE MIB
no_service_has_restarted() {
    on_workstation kindling node services node1 --json |
        jq -e '[.nodes[0].result[] | select(.unit | test("kubelet|containerd|kindling-api")) | {unit, restarts}] | debug | map(.restarts) | add == 0'
}
vm_disks() {
    vm_options=(-drive "if=none,id=xfs,format=raw,discard=unmap,file=$work/xfs.raw" -device 'virtio-blk-pci,drive=xfs,serial=xfs'
        -device virtio-scsi-pci -drive "if=none,id=ext4,format=raw,discard=unmap,file=$work/ext4.raw" -device 'scsi-hd,drive=ext4,serial=ext4')
}

# Scenario: The worker is a VM with two thin data disks, the static CPU manager and the reservations of a new cluster file. Needs `single`.
form_with_disks() {
    truncate -s 512M "$work"/{xfs,ext4}.raw
    set_node node1 'kubelet = { cpuManagerPolicy = "static", reservedSystemCPUs = "0" }, disks = [{ serial = "xfs", mount = "/var/mnt/xfs", filesystem = "xfs" }, { serial = "ext4", mount = "/var/mnt/ext4" }]'
    "$kindling" new "$work/new" >/dev/null
    sed -n '/^\[kubelet\]/,/^$/p' "$work/new/cluster.toml" >>"$work/cluster.toml"
    render
    vm_disks
    form_with_vm
    kubectl apply -f tests/lib/on-vm.yaml
    within "a pod runs on the VM" 120 on_vm true
}

# Scenario: After `form_with_disks`: data disks grow and are trimmed, and the VM gets another CPU and more memory.
hypervisor_changes() {
    # shellcheck disable=SC2016  # for the shell on the node
    on_vm 'for name in xfs ext4; do echo kept >/var/mnt/$name/kept; dd if=/dev/zero of=/var/mnt/$name/freed bs=1M count=200 conv=fsync; rm /var/mnt/$name/freed; done; sync'
    eventually "the deleted files still use the host's space" 1 eval '! uses_less_than xfs.raw 200 && ! uses_less_than ext4.raw 200'
    eventually "the weekly trim is scheduled" 1 on_vm 'systemctl is-active fstrim.timer'
    on_vm 'systemctl start fstrim.service'
    within "the XFS disk is trimmed" 20 uses_less_than xfs.raw 100
    within "the ext4 disk is trimmed" 20 uses_less_than ext4.raw 100

    vm_monitor node1 'block_resize xfs 1G' 'block_resize ext4 1G'
    within "XFS has grown" 120 vm_has_more_than /var/mnt/xfs 900
    within "ext4 has grown" 120 vm_has_more_than /var/mnt/ext4 900
    eventually "both have their files" 1 on_vm 'grep kept /var/mnt/xfs/kept && grep kept /var/mnt/ext4/kept'

    eventually "the kubelet has a checkpoint of two CPUs" 1 on_vm 'grep 0-1 /var/lib/kubelet/cpu_manager_state'
    # A slow check of the ext4 disk makes the agent and the kubelet's start check mount it at the same time.
    on_vm 'printf "[Service]\nExecStartPre=sleep 15\n" >/run/slow.conf
        install -Dm 0644 /run/slow.conf /etc/systemd/system/systemd-fsck@dev-sda.service.d/slow.conf; sync'
    vm_monitor node1 quit
    vm_options+=(-smp 3 -m 2304)
    boot_as_vm node1
    within "the kubelet reports three CPUs" 400 node_has node1 '.status.capacity.cpu == "3"'
    within "its pod runs again" 200 on_vm true
    eventually "the kubelet has waited for the disks without a failed start" 1 no_service_has_restarted
}

was_killed_for_memory() { kubectl get pod hog -o json | jq -e '.status | debug | .reason == "Evicted" or .containerStatuses[0].state.terminated.reason == "OOMKilled"'; }
responds_until() { # COMMAND...
    on_workstation timeout $((10 * slow)) kindling node slots node1 >/dev/null || echo "the node API has not responded at $SECONDS s" >>"$work/silences"
    "$@"
}

# Scenario: After `form_with_disks`: a pod takes all memory, and then /var is completely full. The node API responds and frees space.
starved_node() {
    : >"$work/silences"
    kubectl run hog --image kindling.test/tools:1 --image-pull-policy Never --restart Never --overrides '{"spec": {"nodeName": "node1"}}' \
        --command -- dd if=/dev/zero of=/dev/null bs=1900M
    within "the pod is killed or evicted" 200 responds_until was_killed_for_memory
    eventually "the node API has responded all the time" 1 diff /dev/null "$work/silences"
    eventually "no service was killed" 1 no_service_has_restarted

    # The kubelet is stopped, because it would evict the pod and remove the image itself.
    another_image "$folder/images/tools-1.tar" "$work/unused.tar"
    kubectl -n kube-system exec -i on-vm -- nsenter -t 1 -m ctr --namespace k8s.io images import - <"$work/unused.tar"
    # shellcheck disable=SC2016  # for the shell on the node
    on_vm 'log=$(echo /var/log/pods/kube-system_on-vm_*/*)/0.log.20200101-000000
        systemd-run sh -c "sleep 5; systemctl stop kubelet; fallocate -l \$(df --output=avail -B1 /var | tail -n 1) $log; cat /dev/zero >>$log; touch /run/full"'
    within "the status reports the full disk" 120 fails_with '/var: the file system is full: 0 MiB' kindling node status node1
    follow_manual maintenance "Free disk space"
    cat "$work/section"
    output_has 'logs of the pod kube-system/on-vm' 'would remove /var/log/pods/' 'removed the image kindling.test/private:1' '/var has [0-9]{3,} MiB free'
    eventually "no preloaded image was removed" 1 test "$(grep -c 'removed the image' "$work/section")" = 1
    expect "the kubelet is started again" 0 node restart kubelet node1
    within "the node is healthy" 200 on_workstation kindling node status node1
    within "its pod runs" 200 on_vm true
}
