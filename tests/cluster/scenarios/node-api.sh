# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Scenarios for the node API that the manual does not describe.

# Scenario: The node API's idle memory is recorded after a support archive and an upload. Run by tools/bench.
api_memory() {
    local machine pid
    on_workstation kindling support
    on_workstation kindling snapshot fetch memory.db
    on_workstation kindling restore memory.db --dry-run
    for machine in "${machines[@]}"; do
        pid=$(inside "$machine" systemctl show --property MainPID --value kindling-api)
        inside "$machine" sed -nE "s/^VmRSS:\s+([0-9]+) kB/$machine \1/p" "/proc/$pid/status"
    done | tee "$work/api-memory"
}

# Scenario: A running cluster is restored from the workstation, which loses its connection in the first attempt.
live_restore() {
    local client first=${members[0]} last=${members[-1]}
    kubectl create configmap before-the-snapshot
    on_workstation kindling snapshot fetch live.db
    kubectl create configmap after-the-snapshot
    beside=yes on_workstation kindling restore live.db --yes >"$work/interrupted" 2>&1 &
    client=$!
    within "the restore starts" 180 grep 'into a new data directory' "$work/interrupted"
    kill -KILL "$client"
    inside "$first" systemctl restart kindling-api
    within "the node finishes its step without the workstation" 300 prints 'restored etcd from the snapshot' kindling node logs "$first" --since 10m
    power off "$last"
    power on "$last"
    within "a fenced member stays fenced after a power cut" 120 fails_with "^$last .* failed " kindling node status "$last"
    eventually "its etcd is off" 1 etcd_is_off "$last"
    eventually "it cannot return to the old cluster" 1 fails_with 'stale etcd data' kindling node unfence "$last"
    on_workstation kindling restore live.db --yes | tee "$work/restored"
    eventually "the restore ends without findings" 1 grep -q 'and its reachable nodes are ready$' "$work/restored"
    eventually "kindling status agrees at once" 1 status_is_well
    eventually "the cluster has the snapshot's data" 15 has_only before-the-snapshot after-the-snapshot
    all_asserted "after the restore"
}

# Scenario: Every node, including load balancers and etcd nodes, reports that it is healthy.
node_reports() {
    within "kindling node status finds nothing wrong" 60 on_workstation kindling node status
    eventually "the support archive is complete" 1 on_workstation kindling support --lines 10
}

# An nspawn container has no seed drive: its seed is a directory on its disk.
attach_seed() { # MACHINE
    [[ -d $work/state/nodes/$1/var ]] || fail "$1 has no disk"
    install -D -m 600 -t "$work/state/nodes/$1/var/lib/cloud/seed/nocloud" "$work/seeds/$1"/{meta-data,network-config,user-data}
}

# Scenario: Like `bootstrap`, with a secrets file of version 1, which has no keys for the node API. Needs WITHOUT=profile.
bootstrap_without_node_api() {
    install -m 600 agent/tests/data/released/121c2fb/secrets.toml "$work/secrets.toml"
    "$kindling" secrets renew --secrets "$work/secrets.toml"
    rm -r "$work/seeds"
    render
    bootstrap
}

# Scenario: After `bootstrap_without_node_api`, the cluster gets the node API as the manual describes.
add_node_api() {
    local machine
    follow_manual certificates-and-secrets "Enable the node API on an existing cluster"
    for machine in "${machines[@]}"; do
        power off "$machine"
        attach_seed "$machine"
        power on "$machine"
        within "$machine serves the node API" 300 on_workstation kindling node status "$machine"
    done
    node_reports
    all_asserted "with the node API"
}
