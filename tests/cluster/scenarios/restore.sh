# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Scenarios that restore a cluster from a snapshot.

# The other members rejoin with new disks. A member that returns with its old disk must not continue the old cluster.
# Scenario: Two of three etcd members are lost, the third reboots, and the cluster is restored from a snapshot.
restore() {
    local snapshot=/var/lib/fetched.db first=${members[0]} lost=("${members[@]:1}") begun node runs
    kubectl create configmap known-to-the-snapshot
    serve_bucket
    eventually "a snapshot is taken, and copied into the bucket" 30 snapshot_is_copied "$first"
    inside "$first" kindling snapshot list | tee /dev/stderr | grep -q "^/var/lib/kindling/snapshots/" || fail "the snapshot is not listed"
    # With no more than a kubeconfig; each machine looks once a minute whether one is wanted.
    [[ $first == etcd* ]] || within "an administrator has every control plane take one" 200 snapshots_are_taken
    # From the workstation; it is brought to the machine as an operator would.
    on_the_bridge "$kindling" snapshot fetch --cluster "$work/cluster.toml" --secrets "$work/secrets.toml" "$work/fetched.db"
    cp "$work/fetched.db" "$work/state/nodes/$first$snapshot"
    kubectl create configmap later-than-the-snapshot
    kubectl delete pod "$(basename "$(web_pod node1)")" --wait=false
    if inside "$first" kindling restore --yes "$snapshot" 2>"$work/refused"; then fail "restored beside a cluster that is well"; fi
    eventually "nothing is restored while the others are on" 1 grep -q 'of the old cluster is still running on' "$work/refused"
    say "${lost[*]} are lost"
    runs=$(agent_runs "$first")
    power off "${lost[@]}" "$first"
    power on "$first"
    within "$first reboots, and its agent waits for a quorum" 120 agent_ran_since "$first" "$runs"
    # One changed byte in a key leaves the structure of the database valid.
    LC_ALL=C sed 's/known-to-the-snapshot/known-to-the-snapshoT/' "$work/fetched.db" >"$work/state/nodes/$first$snapshot.damaged"
    if inside "$first" kindling restore --dry-run "$snapshot.damaged" 2>"$work/refused"; then fail "a damaged snapshot is accepted"; fi
    eventually "a damaged snapshot is refused" 1 grep -q 'its checksum is missing or wrong' "$work/refused"
    begun=$SECONDS
    inside "$first" kindling restore --yes "$snapshot"
    eventually "the cluster is as the snapshot has it" 15 has_only known-to-the-snapshot later-than-the-snapshot
    say "the API is back after $((SECONDS - begun)) s"
    say "power on: ${lost[0]}, with its old disk"
    power on "${lost[0]}"
    eventually "it does not go on with the old cluster, and says what it needs" 60 console_has "${lost[0]}" 'this node has stale etcd data'
    eventually "its etcd stays off" 1 etcd_is_off "${lost[0]}"
    power off "${lost[0]}"
    power new-disk "${lost[@]}"
    begun=$SECONDS
    bring_up
    all_asserted "after the cluster was restored from a snapshot"
    say "all Ready $((SECONDS - begun)) s after the others came with new disks"
    for node in "${nodes[@]}"; do
        [[ " ${members[*]} " == *" $node "* ]] || within "$node starts anew" 200 has_started_anew "$node"
    done
    eventually "a second run changes nothing" 1 clean_second_run
}
has_started_anew() {
    local id
    id=$(kubectl -n kube-system get configmap kindling-restored -o 'jsonpath={.data.etcdCluster}') || return 1
    [[ $(<"$work/state/nodes/$1/var/lib/kindling/restore-seen") == "$id" ]] || return 1
    inside "$1" journalctl -u kindling-upgrade --grep 'restored from a snapshot: restarting the kubelet'
}

# Scenario: Snapshots are copied to a mounted directory, and a `single` cluster is restored from a copy.
copies() {
    local backup=/var/mnt/backup newest
    kubectl create configmap known-to-the-copy
    inside master1 mkdir -p "$backup"
    inside master1 kindling snapshot now 2>"$work/refused" && fail "copied where nothing is mounted"
    eventually "it says that nothing is mounted there" 1 grep 'is on the same file system as /var' "$work/refused"
    inside master1 mount -t tmpfs -o size=64K backup "$backup"
    inside master1 systemctl start kindling-snapshot && fail "copied where there is no room"
    eventually "half a copy does not stay" 1 output_lacks . inside master1 find "$backup" -type f
    inside master1 mount -o remount,size=100M "$backup"
    eventually "the timer's service copies it later" 1 inside master1 sh -ec "systemctl start kindling-snapshot; ls $backup/*/master1/*/record.json"
    inside master1 sh -ec 'for n in 1 2; do sleep 1; kindling snapshot now; done'
    eventually "the periodic copy and the two newest are kept, for root alone" 1 test "$(inside master1 find "$backup" -name etcd.db -printf '%m ')" = '600 600 600 '
    kubectl create configmap later-than-the-copy
    newest=$(inside master1 find "$backup" -name "$(basename "$(snapshots_of master1 | tail -n 1)")")
    inside master1 kindling restore --yes "$newest"
    eventually "the data is the copy's" 15 has_only known-to-the-copy later-than-the-copy
}

# Every second snapshot is altered to look like one of the previous patch version, for which no node has an image.
# Scenario: Quorum loss and restore are repeated `ROUNDS=` times, with each member as the survivor in turn.
restores() {
    local round first lost begun older=${version%.*}.$((${version##*.} - 1))
    for ((round = 1; round <= ${ROUNDS:-20}; round++)); do
        first=${members[round % 3]} lost=("${members[(round + 1) % 3]}" "${members[(round + 2) % 3]}")
        kubectl create configmap "before-$round"
        ((round % 2 == 0)) || kubectl -n kube-system get configmap/kubeadm-config daemonset/kube-proxy -o yaml |
            sed -e "s/$version/$older/" -e '/resourceVersion:/d' | kubectl replace -f -
        eventually "$first takes a snapshot" 60 inside "$first" kindling snapshot now
        kubectl create configmap "after-$round"
        begun=$SECONDS
        power off "${lost[@]}"
        inside "$first" kindling restore --yes "$(snapshots_of "$first" | tail -n 1)"
        power new-disk "${lost[@]}"
        within "all nodes are Ready" 600 nodes_ready
        eventually "etcd has all its members" 60 members_are_right
        say "restore $round: all Ready $((SECONDS - begun)) s after the loss of the majority"
        eventually "the data is the snapshot's" 5 has_only "before-$round" "after-$round"
        eventually "the version is the machines'" 5 has_own_version
    done
    all_asserted "after the restores"
}

# Scenario: The pre-upgrade snapshot is restored on the new version.
restore_before() {
    local first=${members[0]}
    kubectl create configmap written-afterwards
    ((${#members[@]} == 1)) || power off "${members[@]:1}"
    inside "$first" kindling restore --yes "$(snapshots_of "$first" "$(<"$folder/VERSION")" | tail -n 1)"
    eventually "the data is the snapshot's" 15 has_only written-before written-afterwards
    eventually "the version is the machines'" 5 has_own_version
    eventually "the upgrade does not begin again" 1 upgrade_status '.state == "aborted"'
    within "the worker starts anew" 200 has_started_anew node1
    machines=("$first" node1)
    within "the Nodes name the image that they run" 120 images_are "$(<"$UPDATE_FROM/../version")"
    within "names lead across them" 200 names_lead_elsewhere "${machines[@]}"
}

# Scenario: The pre-upgrade snapshot is restored on new disks with the previous image.
back_by_snapshot() {
    local first=${members[0]} snapshot=/var/lib/before-the-upgrade.db
    version=$(<"$folder/VERSION") bin=$folder/bin
    cp "$work/state/nodes/$first$(snapshots_of "$first" "$version" | tail -n 1)/etcd.db" "$work/before.db"
    kubectl create configmap written-by-the-new-version
    machines=("${nodes[@]}")
    power off "${machines[@]}"
    power new-disk "${machines[@]}"
    bring_up
    within "the worker has looked at its cluster" 120 test -s "$work/state/nodes/node1/var/lib/kindling/restore-seen"
    cp "$work/before.db" "$work/state/nodes/$first$snapshot"
    ((${#members[@]} == 1)) || power off "${members[@]:1}"
    inside "$first" kindling restore --yes "$snapshot"
    ((${#members[@]} == 1)) || power new-disk "${members[@]:1}"
    within "the worker starts anew" 200 has_started_anew node1
    all_asserted "after the way back by a snapshot"
    eventually "the data is the snapshot's" 1 has_only written-before written-by-the-new-version
    eventually "the upgrade does not begin again" 1 upgrade_status '.state == "aborted"'
}
snapshots_of() { inside "$1" kindling snapshot list | grep "^/.*${2-}" | cut -d ' ' -f 1; } # MACHINE [VERSION]
has_only() { [[ $(kubectl get configmap "$@" --ignore-not-found -o name) == "configmap/$1" ]]; } # KEPT LOST
has_own_version() {
    kubeadm_keeps "$version" && kubectl -n kube-system get daemonset kube-proxy -o yaml | grep "image: .*:$version\$"
}
snapshot_is_copied() {
    inside "$1" kindling snapshot now || return 1
    is_in_the_bucket "$1"
}
snapshots_are_taken() {
    local options=(--cluster "$work/cluster.toml" --kubeconfig "$work/seeds/admin.conf") listed
    on_the_bridge "$kindling" snapshot now "${options[@]}" || return 1
    listed=$(on_the_bridge "$kindling" snapshot list "${options[@]}" | tee /dev/stderr)
    [[ $(grep -cE '^master[1-3] +20[0-9]{2}-' <<<"$listed") == 3 ]]
}
etcd_is_off() { ! inside "$1" pgrep -x etcd; }

# Scenario: A node takes a snapshot with the etcd tools of its image, and the workstation restores it.
node_snapshot() {
    kubectl create configmap known-to-the-node
    expect "the node takes a snapshot" 0 snapshot now --node "${members[0]}"
    kubectl create configmap later-than-the-node
    expect "it verifies" 0 snapshot verify "${members[0]}:latest"
    expect "it is restored" 0 restore "${members[0]}:latest" --yes
    eventually "the cluster has the snapshot's data" 15 has_only known-to-the-node later-than-the-node
    within "the cluster is healthy" 300 on_workstation kindling status
}
