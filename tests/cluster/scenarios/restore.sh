# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Scenarios that restore a cluster from a snapshot.

has_started_anew() {
    local id
    id=$(kubectl -n kube-system get configmap kindling-restored -o 'jsonpath={.data.etcdCluster}') || return 1
    [[ $(<"$work/state/nodes/$1/var/lib/kindling/restore-seen") == "$id" ]] || return 1
    inside "$1" journalctl -u kindling-upgrade --grep 'restored from a snapshot: restarting the kubelet'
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
