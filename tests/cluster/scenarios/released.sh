# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Scenarios of tests/cluster/ha for compatibility with the released commits. tests/released/upgrade runs them.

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

# Scenario: The cluster bootstraps with a release's image and seeds. Run by tests/released/upgrade.
released_bootstrap() {
    say "bootstrap with the image and seeds of release $RELEASE"
    up --prepare
    supply_flannel
    bring_up
    kubectl create configmap written-by-the-release
    cluster_works "release $RELEASE"
    [[ -z ${RECORD-} ]] || record_nodes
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
    released rollout history | tr -s ' ' | sort >"$work/released-history"
    eventually "the release's history has the change" 1 grep -E ' [0-9]+ done' "$work/released-history"
    [[ -z ${RECORD-} ]] || record_changes
}

# Scenario: After `released_upgrade`, today's agents continue from what the release has applied.
released_state() {
    local key
    eventually "every API server reads the Secret" 1 secrets_are_intact
    expect_no_difference
    within "the history has the release's change, and the upgrade" 120 prints 'upgrade .* done' kindling rollout history
    eventually "the release's history is kept" 1 diff /dev/null <(tr -s ' ' <"$work/printed" | sort | comm -13 - "$work/released-history")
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
    inside master1 cat /var/lib/kindling/config/ledger.json >"$out/ledger.json"
    kubectl -n kube-system get configmap kindling-setup -o json >"$out/kindling-setup.json"
    kubectl -n kube-system get configmap kindling-upgrade -o json >"$out/kindling-upgrade.json"
    kubectl get clusterrolebindings -o json | jq '.items |= map(select(.metadata.name | startswith("kindling:operator:")))' >"$out/bindings.json"
}

# The released workstation command and the released coordinator start the upgrade; today's agents finish it.
# Scenario: A cluster of a release is upgraded to today's image.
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
    inside "${members[0]}" kindling snapshot now >/dev/null
    inside "${members[0]}" kindling snapshot list --json | key_paths snapshot-list
    # A plan needs only the name of an update.
    mkdir -p "$source"
    touch "$source/$kernel"
    (cd "$source" && sha256sum "$kernel" >SHA256SUMS)
    on_the_bridge "$1" upgrade "$source" --dry-run "${access[@]}" --json | key_paths upgrade-plan
}

record_nodes() {
    local machine out=$fixtures/$RELEASE/nodes
    live_key_paths "$RELEASED_KINDLING" | sort -u >"$fixtures/$RELEASE/live-keys.txt"
    rm -rf "$out"
    mkdir -p "$out"
    for machine in master1 master2 node1 ha1 etcd1; do
        inside "$machine" cat /etc/kindling/role.toml >"$out/$machine.role.toml"
        inside "$machine" cat /var/lib/kindling/status.json >"$out/$machine.status.json"
    done
    # shellcheck disable=SC2016  # the node's shell expands it
    inside etcd1 sh -c 'set -- /var/lib/kindling/snapshots/*; cat "$1/record.json"' >"$fixtures/$RELEASE/snapshot.json"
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
    { released rollout status --json || (($? == 3)); } >"$out/status.json"
}
