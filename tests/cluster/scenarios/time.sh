# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Certificates that have expired or are not valid yet. A container cannot have another clock, so the files get other dates.

DAY=86400

redate() { # leaves|cas SECONDS PATH...
    /usr/bin/python3 -c 'import cryptography' 2>/dev/null || apt_install python3-cryptography
    /usr/bin/python3 -B tests/lib/redate.py "$1" "$2" "$work/secrets.toml" "${@:3}"
}
redate_nodes() { # SECONDS NODE...
    local node
    for node in "${@:2}"; do redate leaves "$1" "$work/state/nodes/$node"/{upper/etc/{kubernetes,etcd},var/lib/kubelet/pki,var/roothome}; done
}

# Scenario: The CAs expire four minutes after the bootstrap has begun, and one command renews them.
form_expiring_ca() {
    local end=$((SECONDS + 240))
    redate cas $((240 - 3650 * DAY)) "$work/secrets.toml"
    rm -r "$work/seeds"
    render
    up --timeout 200
    workload
    kubectl create secret generic kept
    sleep $((end > SECONDS ? end - SECONDS : 0))
    within "the status names the remedy" 120 fails_with 'rotate-identity --same-key' kindling status
    follow_manual key-rotation "Renew the CA certificates"
    cat "$work/section"
    eventually "the Secret is still there" 5 kubectl get secret kept
    all_asserted "after the renewal of the expired CAs"
    within "the cluster is healthy" 180 on_workstation kindling status
}

# Scenario: The control plane's certificates were issued while its clock was a month ahead. A boot repairs them.
future_certificates() {
    power off "${control_planes[@]}"
    redate_nodes $((30 * DAY)) "${control_planes[@]}"
    power on "${control_planes[@]}"
    within "the agent finds the cause" 120 console_has master1 'is not valid before .*: renewing the certificates locally'
    within "the cluster is healthy without a command" 300 on_workstation kindling status
    all_asserted "after the repair of certificates from the future"
}

# Scenario: The cluster is shut down for 400 days. It comes back by power-on and one command, without new seeds.
off_400_days() {
    shut_down_cluster
    redate_nodes $((-400 * DAY)) "${machines[@]}"
    redate leaves $((-400 * DAY)) "$work"/{secrets.toml,seeds/admin.conf,state/admin.conf}
    power on "${machines[@]}"
    within "a worker names the remedy" 120 fails_with 'expired on.*kindling node renew-certs node1' bash -c 'kindling node status node1 | xargs -0 | tr "\n" " "; exit 1'
    follow_manual certificates-and-secrets "Recover from invalid certificates"
    cat "$work/section"
    all_asserted "after 400 days"
    eventually "every node is schedulable" 1 all_take_pods
    within "the cluster is healthy" 180 on_workstation kindling status
}
