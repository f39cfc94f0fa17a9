# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/disk/upgrade and tests/cluster/ha
# Checks for the upgrade of a node that boots from a disk, with real slots and boot counting.

# Succeeds if the Node is Ready with the kubelet and the dm-verity root hash of the image in DIRECTORY.
runs_from_slot() { # NODE DIRECTORY
    local got wanted
    wanted=$(<"$2/version")
    got=$(kubectl get node "$1" -o 'jsonpath={.status.conditions[?(@.type=="Ready")].status} {.status.nodeInfo.kubeletVersion} {.metadata.labels.kindling/image} {.metadata.annotations.kindling/root-hash}')
    echo "$got"
    [[ $got == "True v${wanted%%-*} $wanted $(<"$2/kindling.roothash")" ]]
}

appears_three_times() { [[ $(grep -ac "$1" "$2" | tee /dev/stderr) == 3 ]]; } # TEXT FILE

# Runs `kindling upgrade`, which must stop because the node rolled back automatically.
expect_automatic_rollback() { # NODE ARGUMENT...
    ends_with 1 "stopped: $1: this node did not become Ready in three boots" "${@:2}"
    eventually "$1 is Ready with the previous image" 60 runs_from_slot "$1" "$image"
}

expect_three_timeouts() { # CONSOLE
    eventually "it rebooted after each of three attempts" 1 appears_three_times 'timed out waiting for the node to become Ready after the update' "$1"
}

expect_new_slot() { # NODE
    eventually "$1 is Ready with the new image" 30 runs_from_slot "$1" "$UPDATE_FROM/.."
    eventually "$1 has marked the new image as good" 30 boot_is_confirmed "$1"
}
boot_is_confirmed() { # NODE
    local slots
    slots=$(isolated "$kindling" node slots "$1" --cluster "$work/cluster.toml" --json) || return 1
    echo "$slots"
    jq -e 'any(.nodes[0].result[]; .state == "running" and .tries_left == null)' <<<"$slots"
}

expect_working_cluster() {
    eventually "no node is cordoned" 1 all_take_pods
    eventually "an object from before the upgrade still exists" 1 kubectl get configmap written-before -o name
    expect_pods_and_dns
}
