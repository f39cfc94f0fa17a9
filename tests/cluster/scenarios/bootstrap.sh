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

# Scenario: Like `bootstrap`, but three seeds are gzipped MIME parts: alone, after a site's part, and before it.
bootstrap_with_user_data() {
    local node
    need_packages cloud-init:cloud-init
    printf '#cloud-config\nwrite_files:\n- {path: /etc/site.conf, content: site}\n' >"$work/site"
    wrap_user_data "${nodes[0]}" user-data
    wrap_user_data "${nodes[1]}" ../../site user-data
    wrap_user_data "${nodes[2]}" user-data ../../site
    bootstrap
    for node in "${nodes[@]:1:2}"; do
        eventually "$node has the site's file" 1 inside "$node" grep -qx site /etc/site.conf
    done
    for node in "${nodes[@]}"; do
        eventually "$node serves the node API" 10 inside "$node" systemctl is-active --quiet kindling-api.service
        eventually "cloud-init's files and logs on $node have no secret" 1 cloud_init_has_no_secret "$node"
    done
}
wrap_user_data() { # NODE PART...
    local directory=$work/seeds/$1 part options=()
    for part in "${@:2}"; do options+=(--attach "$directory/$part:cloud-config"); done
    cloud-init devel make-mime "${options[@]}" | gzip >"$directory/wrapped"
    mv "$directory/wrapped" "$directory/user-data"
    "$kindling" check "$directory/user-data"
}
cloud_init_has_no_secret() { # NODE
    local found
    # The node API's key stays on the node. It shows that the search works.
    found=$(inside "$1" python3 -c "$(<tests/lib/find-secrets)" /etc/kindling/node-api.toml /var/lib/cloud /run/cloud-init /var/log/cloud-init.log) || return 1
    echo "$found"
    [[ $found == /etc/kindling/node-api.toml ]]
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

# Scenario: Like `bootstrap`, but a control plane node loses power before etcd has recorded anything.
form_blank() {
    local first
    beside=yes up --timeout 300 >"$work/first-up" 2>&1 &
    first=$!
    eventually "etcd has begun its log" 120 test -e "$(etcd_log master1)"
    # Not SIGINT: a shell has its background commands ignore it. The machines go on by themselves.
    kill "$first"
    wait "$first" || true
    if console_has master1 '\] init: done'; then fail "the power cut comes too late to show anything"; fi
    say "power cut of master1, as if its etcd had recorded nothing yet"
    power off master1
    blank_etcd master1
    power on master1
    bootstrap
    eventually "the empty etcd data was removed" 1 console_has master1 'removed incomplete files: .*the etcd write-ahead log was empty'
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
