# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# The scenario in which nodes boot with another cluster's seeds.

# Runs kindling in a directory of the operator, with a route to the cluster.
operator() { # DIRECTORY ARGUMENT...
    on_the_bridge env -u KINDLING_NO_ENDPOINT_CHECK --chdir "$1" "$(realpath "$kindling")" "${@:2}"
}
is_refused() { # MESSAGE COMMAND...
    local output code=0
    output=$("${@:2}" 2>&1) || code=$?
    echo "exit code $code: $output"
    [[ $code == 78 && $output == *"$1"* ]]
}
# Does what replacing the seed disk does on a hypervisor. This driver keeps the seed in cloud-init's seed directory.
boot_with_seeds() { # SEEDS MACHINE...
    local machine
    # A seed is replaced after a shutdown, so nothing that a node wrote is lost.
    sync --file-system "$work"
    power off "${@:2}"
    for machine in "${@:2}"; do
        cp "$1/$machine"/{user-data,meta-data,network-config} "$work/state/nodes/$machine/var/lib/cloud/seed/nocloud/"
    done
    power on "${@:2}"
}
pki_digests() { # MACHINE...
    local machine
    for machine in "$@"; do
        find "$work/state/nodes/$machine/upper/etc" -type f \( -path '*/pki/*' -o -path '*/kindling/ca.crt' \) -exec sha256sum {} +
    done | sort
}

# Scenario: `secrets.toml` is lost, nodes boot with another cluster's seeds, and the operator recovers. It must be last, because `kindling up` refuses nodes whose seeds were re-rendered.
foreign_seed() {
    local machine before other=$work/other targets=(master1 node1)
    [[ ${members[0]} != etcd* ]] || targets+=(etcd1)
    [[ ${vip_holders[0]} != ha1 ]] || targets+=(ha1)
    say "secrets.toml is lost, and the operator creates a new one"
    rm "$work/secrets.toml"
    eventually "the remedy for the missing file is the backup" 1 is_refused 'from a backup' operator "$work" render
    "$kindling" new "$other" >/dev/null
    cp "$work/cluster.toml" "$other/"
    eventually "render keeps the existing seeds" 1 \
        is_refused 'belongs to another cluster' operator "$work" render --secrets other/secrets.toml
    eventually "render refuses the running cluster's endpoint" 1 \
        is_refused 'does not belong to this cluster' operator "$other" render
    operator "$other" render --new-cluster >/dev/null

    say "boot with the other cluster's seeds: ${targets[*]}"
    before=$(pki_digests "${targets[@]}")
    boot_with_seeds "$other/seeds" "${targets[@]}"
    for machine in "${targets[@]}"; do
        eventually "$machine refuses the seed" 60 console_has "$machine" 'preflight: FAILED: the seed belongs to another cluster'
    done
    eventually "the API server on master1 is ready again" 90 api_at "${address[master1]}:6443" get --raw /readyz
    eventually "etcd still has all its members" 30 members_are_right
    eventually "the kubelets still run pods" 60 kubelets_stream master1 node1
    eventually "snapshots still work, with the previous role file" 5 inside "${members[0]}" kindling snapshot now
    eventually "no certificate or key has changed" 1 diff <(echo "$before") <(pki_digests "${targets[@]}")

    say "the operator recovers secrets.toml from the seeds"
    operator "$work" secrets recover
    operator "$work" render >/dev/null
    # An etcd node's seed has no token, so it is the very seed that cloud-init has applied before.
    boot_with_seeds "$work/seeds" "${targets[@]}"
    eventually "every node accepts its seed" 60 agents_ended
    eventually "the recovered secrets administer the cluster" 30 vip_answers
}
