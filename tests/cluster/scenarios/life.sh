# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Runs sequences of operations on one cluster, with the model in tests/cluster/life.d. Needs `stacked`.

run_steps() { # STEP...
    on_workstation true
    (
        export work UPDATE_FROM NEW_NODE
        export -f inside id
        NAMESPACE=kindling-$(id) python3 -Bu tests/cluster/life.d/run.py "$@"
    ) || fail "a step has failed; replay it with the command above"
    passed=$((passed + $#))
}

# Scenario: A cluster bootstraps, gets a user's workloads, and goes through the steps in `LIFE=`. Run by tests/cluster/life.
life() {
    local steps
    read -ra steps <<<"$LIFE"
    manual_bootstrap
    WORKLOADS=yes run_steps "${steps[@]}"
}

# Scenario: The manual's inspection and restore; then lost and stale files, a stuck restore and a deleted Node.
life_core() {
    manual_bootstrap
    manual_inspection
    manual_quorum_loss
    run_steps snapshot apply=manifest add-operator recover-secrets apply+stale=1 revoke-operator+stale=1 stuck-restore=0 \
        delete-node=master3 restore=0
    all_asserted "after the restore of a Node that has registered again"
}

# Scenario: After a rotation of all keys: an earlier snapshot, a colleague's outdated files, a new node and a planned shutdown.
life_identity() {
    manual_bootstrap
    run_steps snapshot rotate-identity restore=0 apply+stale=1 add-node shutdown
}

# Scenario: The same faults after key rotations, which take too long for `make test`; and a snapshot whose key is destroyed.
life_keys() {
    manual_bootstrap
    run_steps snapshot apply=manifest add-operator rotate=retire snapshot recover-secrets add-operator apply+stale=1 \
        revoke-operator+stale=1 rotate+stale=1 destroy-key=0 restore=1+off=master3 stuck-restore=1 delete-node=master3
}
