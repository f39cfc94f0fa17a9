# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# One upgrade to the next minor version, in which one thing after the other goes wrong:
#   tests/cluster/upgrade stacked bootstrap troubles
# MIXED=86400 has the cluster stay half upgraded for a day, and not for 30 s.

# Scenario: One upgrade meets refused versions, a damaged file, a full disk, a lost coordinator, a new worker, power cuts and an automatic rollback. `MIXED=` sets the seconds with mixed versions (default: 30).
troubles() {
    # It comes again in the middle.
    power off node2
    kubectl delete node node2
    refused_versions
    damaged_update
    disk_too_small
    kubectl cordon node1
    inside node1 sh -ec "$(failing_kubelet)"
    every=500ms start_clients
    keep_watch >"$work/broken-rules" &
    helpers+=($!)
    beside=yes upgrade_command resume "$UPDATE_FROM" &>"$work/upgrade" &
    helpers+=($!)
    conductors_fail
    paused
    new_worker_waits
    no_room_for_copies
    never_back
    all_lose_power
    worker_falls_back
    eventually "an operator's cordon stayed" 1 test "$(cordoned)" = node1
    kubectl uncordon node1
    cat "$work/broken-rules"
    eventually "never had two machines a turn, nor was a worker's kubelet newer than an API server" 1 test ! -s "$work/broken-rules"
    is_upgraded
}

refused_versions() {
    local minor=${version#v1.} folder=$work/other-version
    minor=${minor%.*}
    mkdir "$folder"
    echo "0  kindling_1.$((minor + 2)).0-1.efi" >"$folder/SHA256SUMS"
    ends_with 78 '"reason":"skips-minor-version"' "$folder" --yes --json
    echo "0  kindling_1.$((minor - 1)).0-1.efi" >"$folder/SHA256SUMS"
    ends_with 78 '"reason":"downgrade"' "$folder" --yes --json
    ends_with 78 'the SHA-256 of SHA256SUMS is' "$UPDATE_FROM" --sums 00 --yes
    ends_with 78 'no rollout found' status
}

# Scenario: The workstation refuses a directory with a damaged file. If a web server has that directory, a node refuses the file.
damaged_update() {
    local kernel before
    before=$(stored_plan)
    cp -rs "$(realpath "$UPDATE_FROM")" "$work/damaged"
    kernel=$(echo "$work"/damaged/*.efi)
    rm "$kernel"
    echo another >"$kernel"
    ends_with 78 'efi does not match its checksum' "$work/damaged" --dry-run
    ends_with 78 'efi does not match its checksum' "$work/damaged" --yes
    eventually "no upgrade has started" 1 test "$(stored_plan)" = "$before"
    upgrade_from_server_stops 'stopped: master1: .*efi has changed since the upgrade started' "$work/damaged"
    eventually "nothing of it is on the machine" 1 nothing_staged master1
    upgrade_command abort
    ends_with 0 aborted watch
    cp "$UPDATE_FROM/${kernel##*/}" "$kernel"
    ends_with 0 'dry run' "$work/damaged" --dry-run
}
stored_plan() { kubectl -n kube-system get configmap kindling-upgrade --ignore-not-found -o 'jsonpath={.data.plan}'; }
nothing_staged() { output_lacks '^/var/lib/kindling/(fetched|update|slot)(/|$)|^/boot/roots/' inside "$1" find /var/lib/kindling /boot -type f; }

disk_too_small() {
    small_var master1 1G
    ends_with 1 'stopped: master1: not enough disk space: /var has .* MiB free but needs .* for the image' "$UPDATE_FROM" --yes
    eventually "nothing of it is on the machine" 1 nothing_staged master1
    eventually "the API answers" 1 vip_answers
    small_var master1
    ends_with 78 'kindling rollout resume SOURCE' resume
}

# The machines share the host's file system, so the unit that upgrades one gets a /var of its own with this size; without, the machine's.
small_var() { # MACHINE [SIZE]
    local binds=$'\nBindPaths=/var/lib /var/log'
    upgrade_unit "$1" "${2:+TemporaryFileSystem=/var:size=$2$binds}"
}

# Prints each look at the cluster that breaks a rule.
keep_watch() {
    local seen
    while sleep 3; do
        seen=$(kubectl get nodes -o 'jsonpath={range .items[*]}{.metadata.name} {.status.nodeInfo.kubeletVersion} {.metadata.annotations.kindling/turn}{"\n"}{end}' 2>/dev/null) || continue
        (($(grep -c task <<<"$seen") <= 1)) || echo "$seen"
        grep -qvE "^master| $version " <<<"$seen" || continue
        kubectl -n kube-system get pods -l component=kube-apiserver -o 'jsonpath={..spec.containers[*].image}' 2>/dev/null | grep ":$version" || true
    done
}

conductor() { kubectl -n kube-system get lease kindling-upgrade -o 'jsonpath={.spec.holderIdentity}' | grep .; }
another_conducts() { conductor | grep -vx "$1"; }
frozen() { # MACHINE yes|no
    local group state=(THAWED 0)
    group=kindling-$(id)-$1
    [[ $2 == no ]] || state=(FROZEN 1)
    if [[ -d /sys/fs/cgroup/freezer ]]; then
        echo "${state[0]}" >"/sys/fs/cgroup/freezer/$group/freezer.state"
    else
        echo "${state[1]}" >"/sys/fs/cgroup/$group/cgroup.freeze"
    fi
}
apart() { # MACHINE yes|no
    local verb=-D
    [[ $2 == no ]] || verb=-I
    inside "$1" iptables --wait -t raw "$verb" PREROUTING ! -i lo -j DROP
    inside "$1" iptables --wait -t raw "$verb" OUTPUT ! -o lo -j DROP
}
off() { if [[ $2 == yes ]]; then power off "$1"; else power on "$1"; fi; } # MACHINE yes|no

conductors_fail() {
    local fault holder
    for fault in frozen apart off; do
        within "a control plane conducts" 180 conductor
        holder=$(<"$work/last")
        "$fault" "$holder" yes
        sleep 60
        within "$holder is $fault, and another one conducts" 180 another_conducts "$holder"
        "$fault" "$holder" no
        within "$holder is back" 300 api_at "${address[$holder]}:6443" get --raw /readyz
    done
}

nobody_has_a_turn() { local all && all=$(turns) && [[ -z $all ]]; }

upgraded_nodes() {
    upgrade_command status --json | jq -r '.node_states | to_entries[] | .key + " " + .value.state' | grep -E ' (upgraded|waiting-for-kubeadm)$'
}

# The cluster stays half upgraded for a while.
paused() {
    local before
    pause_after_first_control_plane
    within "that control plane comes to an end" 900 nobody_has_a_turn
    before=$(upgraded_nodes) || true
    eventually "it alone is upgraded" 1 test "$(grep -c ' waiting-for-kubeadm$' <<<"$before")" = 1
    eventually "no certificate is renewed meanwhile" 1 inside "${control_planes[-1]}" sh -c 'kindling certs renew --force | grep "skipped: an upgrade is in progress"'
    within "with both versions a Service's name leads to a pod of another node" 120 names_lead_elsewhere "${control_planes[@]}" node1
    sleep "${MIXED:-30}"
    eventually "no other one began" 1 nobody_has_a_turn
    eventually "nor came to an end" 1 test "$(upgraded_nodes)" = "$before"
}

# It has a disk of the new image, and the cluster file names the new version already.
new_worker_waits() {
    local next file=$work/state/state.json
    next=$(<"$UPDATE_FROM/../version")
    version=v${next%%-*} take_version
    on_the_bridge "$kindling" render --cluster "$work/cluster.toml" --secrets "$work/secrets.toml" --out "$work/seeds" --node node2 "${way[@]}"
    # `kindling up` has one image for all machines: the new one while this disk is made, and later boots find it in a slot.
    cp "$file" "$work/state.json"
    jq --arg tree "$(realpath "$UPDATE_FROM/../tree")" '.plan.image = $tree' "$work/state.json" >"$file"
    power new-disk node2
    cp "$work/state.json" "$file"
    cp "$UPDATE_FROM"/*.root.raw "$work/state/nodes/node2/boot/roots/kindling_$next.root.raw"
    within "a worker of the new version waits, and says why" 300 console_has node2 'will join after all control plane nodes are upgraded'
}

no_room_for_copies() {
    local node
    for node in "${control_planes[@]}"; do small_var "$node" 64K; done
    resumes
    ends_with 1 "stopped: master.: not enough disk space: /var has .* for kubeadm's backups" watch
    inside master1 systemd-run --pipe -p TemporaryFileSystem=/var:size=64K -p BindPaths=/var/lib kindling snapshot now 2>&1 | tee "$work/said" || true
    eventually "a snapshot is refused, too" 1 grep -q 'MiB free but needs .* for a snapshot' "$work/said"
    eventually "the one before stays" 1 snapshots_of master1
    eventually "the API answers" 5 vip_answers
    for node in "${control_planes[@]}"; do small_var "$node"; done
    resumes
}

# While kubeadm runs. It has moved a manifest away, and not yet the new one into its place.
all_lose_power() {
    local disk
    within "kubeadm changes the next control plane" 600 compgen -G "$work/state/nodes/*/var/lib/kindling/upgrading"
    disk=$(<"$work/last")
    power off "${machines[@]}"
    rm "${disk%/var/lib/*}/upper/etc/kubernetes/manifests/kube-apiserver.yaml"
    power on "${machines[@]}"
    within "the API is back after a power cut of all machines" 600 vip_answers
}

turns() { kubectl get nodes -o json | jq -r '.items[].metadata | .name + " " + (.annotations["kindling/turn"] // empty)'; }
boots() { turns | grep '"task":"boot"'; }

never_back() {
    local node turn
    within "a control plane is to start with the new image" 2400 boots
    read -r node turn <"$work/last"
    power off "$node"
    within "$node stays off, and another one conducts" 180 another_conducts "$node"
    sleep 30
    eventually "no other one gets a turn" 1 test "$(turns)" = "$node $turn"
    turn=$(sign_task "$node" "$(jq -c '.since -= 7200' <<<"$turn")")
    eventually "the task is backdated by two hours" 5 kubectl annotate --overwrite node "$node" "kindling/turn=$turn"
    ends_with 1 "stopped: $node: timed out after 120 minutes" watch
    power on "$node"
    resumes
}

worker_falls_back() {
    ends_with 1 'stopped: node1: this node did not become Ready in three boots' watch
    eventually "all nodes are Ready all the same, also the one that waited" 60 nodes_ready
    ends_with 78 'kindling restore' rollback --yes
    ends_with 78 'node1 must download the image' resume
    ends_with 0 '^done' resume "$UPDATE_FROM"
}
