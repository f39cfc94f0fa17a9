# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Scenarios in which nodes lose power or their disks.

# Scenario: The VIP owner loses power while a client writes through the VIP.
vip_failover() {
    local owner n acknowledged=0
    owner=$(holders)
    : >"$work/acknowledged"
    for ((n = 0; n < 60; n++)); do
        if api_at "$vip:$port" create configmap "write-$n" --from-literal "n=$n" >/dev/null 2>"$work/write.err"; then
            echo "configmap/write-$n" >>"$work/acknowledged"
        fi
        ((n != 15)) || { say "cutting the power of the VIP owner $owner" && power off "$owner"; }
    done
    acknowledged=$(wc -l <"$work/acknowledged")
    say "$acknowledged of 60 writes were acknowledged"
    power on "$owner"
    all_asserted "after the VIP failover"
    kubectl get configmaps -o name | grep write- | sort >"$work/found"
    if ! sort "$work/acknowledged" | comm -23 - "$work/found" | diff - /dev/null; then
        fail "acknowledged writes are lost"
    fi
    eventually "writes continued after the VIP failover" 1 test "$acknowledged" -ge 30
}

# Scenario: All API servers and etcd members pause for 15 s, as on a shared datastore. A watch and the VIP's owner stay.
common_stall() {
    local owner watcher
    owner=$(holders)
    beside=yes on_the_bridge "$bin/kubectl" --kubeconfig "$work/seeds/admin.conf" --server "https://$vip:$port" \
        get configmaps --watch --output name >"$work/watch" 2>&1 &
    watcher=$!
    helpers+=("$watcher")
    eventually "the watch has started" 10 grep -q kube-root-ca "$work/watch"
    signal_control_plane STOP
    sleep 15
    signal_control_plane CONT
    within "the API accepts a write" 60 kubectl create configmap after-the-stall
    # The watcher's last decision about the stall comes 10 s after it.
    sleep 12
    eventually "the watch has received the write" 1 grep -q after-the-stall "$work/watch"
    eventually "the watch is still open" 1 kill -0 "$watcher"
    eventually "$owner still owns the VIP" 1 test "$(holders)" = "$owner"
    all_asserted "after the stall"
}
signal_control_plane() { # SIGNAL
    local node senders=()
    for node in "${control_planes[@]}"; do
        inside "$node" pkill "-$1" --exact 'kube-apiserver|etcd' &
        senders+=($!)
    done
    for node in "${senders[@]}"; do wait "$node"; done
}

# Scenario: All nodes lose power, then boot in another order.
cold() {
    local machine
    say "power cut of all machines"
    power off "${machines[@]}"
    while read -r machine; do
        say "power on: $machine"
        power on "$machine"
        sleep 4
    done < <(printf '%s\n' "${machines[@]}" | tac)
    bring_up
    all_asserted "after a cold start in the reverse order"
}

# Scenario: One external etcd node loses its disk. Another is reset and rejoins empty.
rebuild_etcd() {
    say "etcd2 is destroyed, and comes back with an empty disk"
    power off etcd2
    power new-disk etcd2
    bring_up
    all_asserted "after an etcd machine was rebuilt"
    say "etcd3 is reset"
    eventually "a dry run of the reset succeeds" 1 inside etcd3 kindling reset --dry-run --yes
    eventually "a dry run of a snapshot succeeds" 1 inside etcd3 kindling snapshot now --dry-run
    eventually "the dry runs left all etcd members in place" 15 members_are_right
    inside etcd3 kindling reset --yes
    members=(etcd1 etcd2)
    eventually "etcd's members are those that are left" 15 members_are_right
    power off etcd3
    power new-disk etcd3
    members=(etcd1 etcd2 etcd3)
    bring_up
    all_asserted "after another one was reset and came back"
}

# Scenario: All nodes lose power and a control plane node loses its disk. It must not create a second cluster.
lost_disk() {
    local uid
    uid=$(sort -u "$work/uids")
    say "power cut of all machines; master1 comes back with an empty disk, before all others"
    power off "${machines[@]}"
    power new-disk master1
    power on master1
    # If the API of the others were up, master1 would not wait. Its console log is new, too.
    eventually "it asks the others, which are still off" 60 console_has master1 'cannot determine whether a cluster already exists'
    power on "${machines[@]}"
    bring_up
    all_asserted "after a control plane lost its disk while all were off"
    eventually "it is the cluster that was there before" 1 test "$(sort -u "$work/uids")" = "$uid"
    eventually "it waited for the others" 1 console_has master1 'a cluster already exists on .*, but its API server is not responding yet'
}

# Scenario: A control plane node loses its disk and rejoins with the same seed.
rebuild() {
    say "master1 is destroyed, and comes back with an empty disk"
    power off master1
    # Its other part is elsewhere already: Kubernetes would move what was on master1 after five minutes.
    within "the cluster has its names without it" 150 names_lead_elsewhere node1
    power new-disk master1
    bring_up
    all_asserted "after a control plane was rebuilt"
    eventually "it joined, it did not init" 1 console_has master1 'joining the existing cluster'
    eventually "a second run changes nothing" 1 clean_second_run
}
