# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Scenarios of tests/cluster/ha for compatibility with the released commits. tests/released/upgrade runs all but released_json.

fixtures=agent/tests/data/released

# The assertions that hold for every release.
cluster_works() { # WHEN
    eventually "every agent has finished ($1)" 10 agents_ended
    eventually "all nodes are Ready ($1)" 120 nodes_ready
    eventually "etcd has the expected members ($1)" 60 members_are_right
    eventually "all API servers belong to one cluster ($1)" 30 one_uid
    eventually "one node owns the VIP ($1)" 15 one_holder
    eventually "the API responds through the VIP ($1)" 10 vip_answers
    eventually "the data is still there ($1)" 5 kubectl get configmap written-by-the-release
    eventually "the test pods are recreated ($1)" 15 recreate_workload
    eventually "a test pod runs on each node ($1)" 60 workload_runs "${nodes[@]}"
    within "a Service name resolves to a pod on another node ($1)" 120 names_lead_elsewhere "${nodes[@]}"
}
recreate_workload() { workload && kubectl delete pods -l app=web --grace-period=1 --timeout=60s; }

# The release's manifest may specify another flannel tag than the image that the tests build. The agent imports this archive.
supply_flannel() {
    local name node archives
    name=$(sed -n 's|^ *image: \(.*/flannel:.*\)|\1|p' "$image/tree/usr/share/kindling/addons/flannel.yaml" | sort -u)
    [[ ! -e $folder/images/flannel-${name##*:}.tar ]] || return 0
    for node in "${nodes[@]}"; do
        archives=$work/state/nodes/$node/var/lib/kindling/images
        mkdir -p "$archives"
        skopeo copy --quiet "docker-archive:$(echo "$folder"/images/flannel-v*.tar)" "docker-archive:$archives/flannel.tar:$name"
    done
}

# Release faf0e18 keeps the kubelet's default eviction threshold, 15%, in nspawn containers, which share the host's file system.
require_space_for_default_eviction() {
    local size free needed node_disks=5
    read -r size free < <(df --output=size,avail --block-size=1G "$work" | tail -n 1)
    needed=$((size * 15 / 100 + node_disks))
    ((free >= needed)) || fail "the kubelets of release $RELEASE would evict all pods: $work has $free GiB free; free up $((needed - free)) GiB more"
}

# Scenario: The cluster bootstraps with a release's image and seeds. Run by tests/released/upgrade.
released_bootstrap() {
    say "bootstrap with the image and seeds of release $RELEASE"
    [[ $RELEASE != faf0e18 ]] || require_space_for_default_eviction
    up --prepare
    supply_flannel
    bring_up
    kubectl create configmap written-by-the-release
    cluster_works "release $RELEASE"
    [[ -z ${RECORD-} ]] || record_nodes
}

# Release faf0e18 has no slots in an nspawn container, so this does to each node what `kindling-slot update` does to a disk.
# tests/disk/slot runs that release's kindling-slot.
# Scenario: Each node of a faf0e18 cluster boots today's image.
boot_next_slot() {
    local machine boot next
    next=$(<"$UPDATE_FROM/../version")
    for machine in "${machines[@]}"; do
        boot=$work/state/nodes/$machine/boot
        cp "$UPDATE_FROM"/*.root.raw "$boot/roots/kindling_$next.root.raw"
        touch "$boot/EFI/Linux/kindling_$next+3-0.efi"
        reboot_node "$machine"
    done
    within "each node runs $next" 60 images_are "$next"
    within "each node has marked the boot as good" 120 all_are_blessed
    cluster_works "after the upgrade"
    # The first control plane node applies the new image's add-ons in its second run.
    inside master1 systemctl restart kindling.service
    eventually "a later run changes nothing" 1 clean_second_run
    eventually "kindling status --cluster finds nothing wrong" 60 status_is_well
}

# Scenario: Each node boots the faf0e18 image again.
boot_previous_slot() {
    local machine previous
    previous=$(<"$image/version")
    for machine in "${machines[@]}"; do
        inside "$machine" kindling-slot back "$previous"
        reboot_node "$machine"
    done
    within "each node runs $previous again" 60 images_are "$previous"
    cluster_works "after the rollback"
}

reboot_node() { # MACHINE
    local runs
    runs=$(agent_runs "$1")
    power off "$1"
    power on "$1"
    within "the agent on $1 starts" 120 agent_ran_since "$1" "$runs"
    within "the agent on $1 finishes" 300 inside "$1" kindling status --wait=60
}
agent_runs() { jq .runs "$work/state/nodes/$1/var/lib/kindling/status.json"; }
agent_ran_since() { (($(agent_runs "$1") > $2)); }

released() { on_workstation "$(realpath "$RELEASED_KINDLING")" "$@"; }
secrets_are_intact() {
    local node
    for node in "${control_planes[@]}"; do
        [[ $(api_at "${address[$node]}:6443" get secret of-the-release -o 'jsonpath={.data.password}') == "$(printf intact | base64)" ]] || return 1
    done
    secrets_are_stored_with "$(newest_key)"
}

# Scenario: The release's commands apply a change, rotate the encryption key and add an operator.
released_changes() {
    kubectl create secret generic of-the-release --from-literal password=intact
    eventually "a snapshot is downloaded" 1 released snapshot fetch of-the-release.db
    set_node node1 'labels = { applied = "by-the-release" }'
    eventually "the key is rotated" 1 released secrets rotate-encryption-key
    eventually "both changes are applied" 1 released apply --cluster --yes
    eventually "an operator is added" 1 released operator add colleague --role admin
    eventually "every API server reads the Secret, which has the new key" 1 secrets_are_intact
    if [[ $RELEASE != e6286544 ]]; then
        released rollout history | tr -s ' ' | sort >"$work/released-history"
        eventually "the release's history has the change" 1 grep -E ' [0-9]+ done' "$work/released-history"
    fi
    [[ -z ${RECORD-} ]] || record_changes
}

# Scenario: After `released_upgrade`, today's agents continue from what the release has applied.
released_state() {
    local key
    eventually "every API server reads the Secret" 1 secrets_are_intact
    expect_no_difference
    within "the history has the release's change, and the upgrade" 120 prints 'upgrade .* done' kindling rollout history
    if [[ $RELEASE == e6286544 ]]; then
        eventually "that change is generation 1" 1 grep -E 'imported +1 +done' "$work/printed"
    else
        eventually "the release's history is kept" 1 diff /dev/null <(tr -s ' ' <"$work/printed" | sort | comm -13 - "$work/released-history")
    fi
    key=$(newest_key)
    rm "$work/secrets.toml"
    expect "the secrets file is recovered" 0 secrets recover
    output_has "add the encryption key $key" 'add the operator colleague'
    expect "the release's snapshot verifies" 0 snapshot verify of-the-release.db
    # The rollback must keep this change, although its backups refer to the audit policy.
    set_in_table security audit_log false
    show_and_apply 'remove: file .*audit'
}

# Scenario: After the rollback, the release's commands find the cluster as today's commands have left it.
released_after_rollback() {
    eventually "every API server reads the Secret" 1 secrets_are_intact
    eventually "the release's dry run finds no difference" 1 released apply --cluster --dry-run
    eventually "the operator still works" 1 on_workstation kubectl --kubeconfig operators/colleague.conf \
        --server "https://${address[master1]}:6443" get secret of-the-release
}

record_changes() {
    local out=$fixtures/$RELEASE/applied
    mkdir -p "$out"
    inside master1 cat /var/lib/kindling/config/applied.json >"$out/applied.json"
    [[ $RELEASE == e6286544 ]] || inside master1 cat /var/lib/kindling/config/ledger.json >"$out/ledger.json"
    kubectl -n kube-system get configmap kindling-setup -o json >"$out/kindling-setup.json"
    kubectl -n kube-system get configmap kindling-upgrade -o json >"$out/kindling-upgrade.json"
    kubectl get clusterrolebindings -o json | jq '.items |= map(select(.metadata.name | startswith("kindling:operator:")))' >"$out/bindings.json"
}

# The released workstation command and the released coordinator start the upgrade; today's agents finish it.
# Scenario: A cluster of 121c2fb or a later release is upgraded to today's image.
released_upgrade() {
    local watcher
    [[ -z ${RECORD-} ]] || record_staging
    kindling=$RELEASED_KINDLING upgrade_command "$UPDATE_FROM" --yes >"$work/upgrade" &
    watcher=$!
    [[ -z ${RECORD-} ]] || within "the upgrade's objects are recorded" 900 record_upgrade
    wait "$watcher" || fail "the upgrade exited with $?"$'\n'"$(tail -n 20 "$work/upgrade")"
    cat "$work/upgrade"
    [[ -z ${RECORD-} ]] || cp "$work"/.kindling/*.durations.json "$fixtures/$RELEASE/upgrade/durations.json"
    eventually "each node runs the new image" 1 images_are "$(<"$UPDATE_FROM/../version")"
    cluster_works "after the upgrade"
    eventually "today's agent lists the released agent's snapshots" 1 snapshots_of "${members[0]}" "$version"
}

# Scenario: A release's image without etcdutl cannot take its snapshot. The printed remedy gets the upgrade past that.
released_without_etcdutl() {
    eventually "the release's image has no etcdutl" 1 test ! -e "$image/tree/usr/bin/etcdutl"
    ends_with 1 'lacks the tools to take an etcd snapshot; run .kindling snapshot fetch FILE' "$UPDATE_FROM" --yes
    echo damaged >"$work/damaged.db"
    ends_with 78 'not an intact etcd snapshot' resume "$UPDATE_FROM" --snapshot "$work/damaged.db"
    expect "a snapshot is downloaded" 0 snapshot fetch before-the-upgrade.db
    ends_with 0 '^done' resume "$UPDATE_FROM" --snapshot "$work/before-the-upgrade.db"
    eventually "each node runs the new image" 1 images_are "$(<"$UPDATE_FROM/../version")"
    cluster_works "after the upgrade"
}

# Scenario: The cluster rolls back to the release's image.
released_rollback() {
    rollback
    cluster_works "after the rollback"
}

# Prints each key path of the JSON documents on stdin, prefixed with NAME. Keys that are node names become `*`.
key_paths() { # NAME
    jq -r --arg name "$1" --args 'paths | select(.[-1] | strings)
        | $name + " " + (map(if type == "number" then "[]" elif IN($ARGS.positional[]) then ".*" else "." + . end) | join(""))' \
        "${!address[@]}"
}

# Prints the key paths of every --json command that needs a running cluster.
live_key_paths() { # KINDLING
    local machine source=$work/empty-update kernel=kindling_${version#v}-991231.0000-0000000.efi
    local access=(--cluster "$work/cluster.toml" --kubeconfig "$work/seeds/admin.conf")
    for machine in "${machines[@]}"; do
        inside "$machine" kindling status --json | tee "$work/$machine.json" | key_paths status
        inside "$machine" kindling certs --json | key_paths certs
    done
    "$1" report --json "$work/master1.json" "$work/node1.json" --out "$work/report" | key_paths report
    on_the_bridge "$1" status "${access[@]}" --json | key_paths status-cluster
    [[ ${RELEASE-} != faf0e18 ]] || return 0
    inside "${members[0]}" kindling snapshot now >/dev/null
    inside "${members[0]}" kindling snapshot list --json | key_paths snapshot-list
    # A plan needs only the name of an update.
    mkdir -p "$source"
    touch "$source/$kernel"
    (cd "$source" && sha256sum "$kernel" >SHA256SUMS)
    on_the_bridge "$1" upgrade "$source" --dry-run "${access[@]}" --json | key_paths upgrade-plan
}

# Scenario: The JSON output has every key that an earlier release printed.
released_json() {
    within "kindling status --cluster finds nothing wrong" 120 status_is_well
    live_key_paths "$kindling" | sort -u >"$work/key-paths"
    eventually "no released JSON key is missing" 1 diff /dev/null <(sort -u "$fixtures"/*/live-keys.txt | comm -23 - "$work/key-paths")
}

# The fixtures omit the JSON keys that the manual lists as old spellings.
record_nodes() {
    local machine out=$fixtures/$RELEASE/nodes
    live_key_paths "$RELEASED_KINDLING" | grep -vE '[.](well|renewed_by)$' | sort -u >"$fixtures/$RELEASE/live-keys.txt"
    rm -rf "$out"
    mkdir -p "$out"
    for machine in master1 master2 node1 ha1 etcd1; do
        inside "$machine" cat /etc/kindling/role.toml >"$out/$machine.role.toml"
        inside "$machine" cat /var/lib/kindling/status.json >"$out/$machine.status.json"
    done
    # shellcheck disable=SC2016  # the node's shell expands it
    [[ $RELEASE == faf0e18 ]] || inside etcd1 sh -c 'set -- /var/lib/kindling/snapshots/*; cat "$1/record.json"' >"$fixtures/$RELEASE/snapshot.json"
}

record_staging() {
    local out=$fixtures/$RELEASE/upgrade
    mkdir -p "$out"
    cp "$UPDATE_FROM"/*.archives.json "$out/archives.json"
    eventually "the image is staged" 1 released upgrade "$(realpath "$UPDATE_FROM")" --stage-only --yes
    kubectl -n kube-system get configmap kindling-upgrade -o 'jsonpath={.data.plan}' >"$out/stage-plan.json"
}

# Succeeds once a Node has both an assigned task and a report. No node runs the new image yet.
record_upgrade() {
    local namespace out=$fixtures/$RELEASE/upgrade
    mkdir -p "$out"
    kubectl get nodes -o json | jq '{items: [.items[] | {metadata: (.metadata | {name, labels, annotations, creationTimestamp})}]}' >"$out/nodes.json"
    jq -e 'any(.items[].metadata.annotations; has("kindling/turn") and has("kindling/upgrade"))' "$out/nodes.json" || return 1
    for namespace in kube-system kube-public; do
        kubectl -n "$namespace" get configmap kindling-upgrade -o json >"$out/$namespace.json" || return 1
    done
    { released rollout status --json || (($? == 3)); } | jq 'del(.phase, .wish, .said)' >"$out/status.json"
}
