# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Measures day-two operations for `make bench`. Each scenario appends its name and its duration to the file `seconds`.

timed() { # NAME ARGUMENT...
    local start=$EPOCHREALTIME end
    exits_with 0 "${@:2}" || fail "kindling ${*:2} failed"
    end=$EPOCHREALTIME
    jq -nc "{name: \"$1\", seconds: ($end - $start)}" | tee -a "$work/seconds"
}

# Scenario: The time to apply a new or changed manifest.
time_manifest() {
    printf -- '---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: timed}, data: {value: "%s"}}\n' "$SECONDS" >"$work/timed.yaml"
    set_key manifests '[{ source = "timed.yaml", mode = "sync" }]'
    timed manifest apply --cluster --yes
    eventually "the object has the new value" 1 kubectl diff -f "$work/timed.yaml"
    expect_no_difference
}

# Scenario: The time to rotate the encryption key, while a client writes Secrets.
time_key_rotation() {
    expect "a key is added" 0 secrets rotate-encryption-key
    start_secret_writer
    timed key_rotation apply --cluster --yes
    stop_secret_writer
    eventually "etcd holds every Secret under the new key" 1 secrets_are_stored_with "$(newest_key)"
    delete_secrets
    expect_no_difference
}

# Scenario: The time of an upgrade that keeps the Kubernetes version, while clients read and write.
time_image_upgrade() {
    local node
    every=100ms start_clients
    timed image_upgrade upgrade "$(realpath "$UPDATE_FROM")" --yes
    is_upgraded
    for node in "${nodes[@]}"; do
        eventually "$node has downloaded no container image" 1 output_lacks 'importing |using the bundle' inside "$node" journalctl -qu kindling-upgrade
    done
}

# Scenario: The time of each command that inspects or maintains a running cluster.
time_commands() {
    local command
    local -a commands=(
        version kubeconfig 'node status' 'node logs --unit kubelet' 'node dmesg' 'node services' 'node containers' 'node certs' 'node slots'
        'node disk' 'node disk --usage' 'node network' 'node metrics' 'node operations' 'node prune node1 --yes' 'etcd members' 'etcd status'
        'etcd defrag' 'snapshot now' 'snapshot list' 'snapshot fetch timed.db' 'snapshot verify timed.db' 'operator add timed --role viewer'
        'node probe localhost' 'operator list' 'operator revoke timed' 'operator sync' 'secrets fetch' support 'render --node node1' 'apply --dry-run'
        'node restart kubelet node1' 'node renew-certs master1' 'reboot node1 --yes' 'rollout status' 'rollout history'
    )
    for command in "${commands[@]}"; do
        # shellcheck disable=SC2086  # several words
        timed "$command" $command
    done
}

# Scenario: The time to rotate all keys.
time_identity_rotation() {
    timed 'secrets rotate-identity' secrets rotate-identity --yes
}
