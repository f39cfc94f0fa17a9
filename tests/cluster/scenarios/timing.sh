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
    config_map timed "$SECONDS" >"$work/timed.yaml"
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
        eventually "$node has downloaded no container image" 1 test -z "$(inside "$node" journalctl -qu kindling-upgrade --grep 'importing |using the bundle')"
    done
}
