# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/ha
# One upgrade to the next minor version, in which one thing after the other goes wrong:
#   tests/upgrade stacked|single form troubles

troubles() {
    refused_versions
    damaged_file
    disk_too_small
    kubectl cordon node1
    inside node1 sh -ec "$(failing_kubelet)"
    start_clients
    keep_watch >"$work/broken-rules" &
    helpers+=($!)
    beside=yes upgrade_command resume "$UPDATE_FROM" &>"$work/upgrade" &
    watching=$!
    helpers+=("$watching")
    ((${#control_planes[@]} == 1)) || conductors_fail
    paused
    worker_falls_back
    eventually "an operator's cordon stayed" 1 test "$(cordoned)" = node1
    kubectl uncordon node1
    cat "$work/broken-rules"
    eventually "never had two machines a turn, nor was a kubelet newer than an API server" 1 test ! -s "$work/broken-rules"
    is_upgraded
}

refused_versions() {
    local minor=${version#v1.} folder=$work/other-version
    minor=${minor%.*}
    mkdir "$folder"
    echo "0  kindling_1.$((minor + 2)).0-1.efi" >"$folder/SHA256SUMS"
    ends_with 78 'a minor version would be left out' "$folder" --yes
    echo "0  kindling_1.$((minor - 1)).0-1.efi" >"$folder/SHA256SUMS"
    ends_with 78 'Kubernetes has no way back' "$folder" --yes
    ends_with 78 'the SHA-256 of its SHA256SUMS is' "$UPDATE_FROM" --sums 00 --yes
    ends_with 78 'there is no upgrade' status
}

damaged_file() {
    local kernel
    cp -rs "$(realpath "$UPDATE_FROM")" "$work/damaged"
    kernel=$(echo "$work"/damaged/*.efi)
    rm "$kernel"
    echo another >"$kernel"
    ends_with 1 'it stopped: master1: .*efi is not what was there' "$work/damaged" --yes
    eventually "nothing of it is on the machine" 1 nothing_staged master1
    upgrade_command abort || true
    ends_with 0 aborted watch
}
nothing_staged() { [[ -z $(inside "$1" find /var/lib/kindling/{fetched,update,slot} /boot/roots -type f 2>/dev/null) ]]; }

# The machines share the host's file system, so the unit that upgrades this one gets a small /var of its own for a while.
disk_too_small() {
    # shellcheck disable=SC2016  # the machine's
    inside master1 sh -ec 'mkdir -p /run/systemd/system/kindling-upgrade.service.d
        printf "[Service]\nTemporaryFileSystem=/var:size=1G\nBindPaths=/var/lib /var/log\n" >"$0"
        systemctl daemon-reload
        systemctl stop kindling-upgrade' "$small_var"
    ends_with 1 'it stopped: master1: /var has .* MiB free, and .* for the image' "$UPDATE_FROM" --yes
    eventually "nothing of it is on the machine" 1 nothing_staged master1
    eventually "the API answers" 1 vip_answers
    inside master1 sh -ec "rm $small_var; systemctl daemon-reload; systemctl stop kindling-upgrade"
    ends_with 78 'kindling upgrade resume SOURCE' resume
}
small_var=/run/systemd/system/kindling-upgrade.service.d/small.conf

# Prints each look at the cluster that breaks a rule.
keep_watch() {
    local seen
    while sleep 3; do
        seen=$(kubectl get nodes -o 'jsonpath={range .items[*]}{.status.nodeInfo.kubeletVersion} {.metadata.annotations.kindling/turn}{"\n"}{end}' 2>/dev/null) || continue
        (($(grep -c task <<<"$seen") <= 1)) || echo "$seen"
        grep -qv "^$version " <<<"$seen" || continue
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

nobody_has_a_turn() { local turns && turns=$(kubectl get nodes -o 'jsonpath={..annotations.kindling/turn}') && [[ -z $turns ]]; }

# The cluster stays half upgraded for a while.
paused() {
    local before
    within "kubeadm changes the first control plane" 1800 grep -q 'kubeadm changes' "$work/upgrade"
    within "it is paused" 60 pause
    within "that control plane comes to an end" 900 nobody_has_a_turn
    before=$(upgrade_command status) || true
    eventually "it alone is upgraded" 1 test "$(grep -c 'its control plane is upgraded' <<<"$before")" = 1
    eventually "no certificate is renewed meanwhile" 1 inside "${control_planes[-1]}" sh -c 'kindling certs renew --now | grep "is being upgraded"'
    within "with both versions a Service's name leads to a pod of another node" 120 names_lead_elsewhere "${nodes[@]}"
    sleep 30
    eventually "no other one began" 1 test "$(upgrade_command status)" = "$before"
    ends_with 3 'under way' resume
}
pause() { upgrade_command pause || (($? == 3)); }

worker_falls_back() {
    wait "$watching" || true
    cat "$work/upgrade"
    ends_with 1 'it stopped: node1: .* did not make this node Ready in three boots' status
    eventually "all nodes are Ready all the same" 60 nodes_ready
    ends_with 78 'node1 has to fetch the image' resume
    ends_with 0 '^done' resume "$UPDATE_FROM"
}
