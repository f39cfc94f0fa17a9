# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Edits the cluster file, and applies it from the workstation.

# Sets a key outside any table. A dotted key creates its table. Without VALUE, removes the key.
set_key() { # KEY [VALUE]
    sed -i -e "/^$1 = /d" ${2:+-e "/^version = /a $1 = $2"} "$work/cluster.toml"
}
set_in_table() { # TABLE KEY [VALUE]
    sed -i -e "/^\[$1\]/,/^\[/{/^$2 = /d}" ${3:+-e "/^\[$1\]/a $2 = $3"} "$work/cluster.toml"
}
# Replaces a node's keys other than `role` and `address`.
set_node() { # NODE [KEYS]
    sed -i -E "/^$1 +=/s|(/24\").*|\1${2:+, $2} }|" "$work/cluster.toml"
}

# Succeeds if `kindling` exits with CODE. Its output is kept for `section_has`.
exits_with() { # CODE ARGUMENT...
    local code=0
    on_workstation timeout $((2400 * slow)) kindling "${@:2}" >"$work/section" 2>&1 || code=$?
    cat "$work/section"
    ((code == $1))
}
expect() { # WHAT CODE ARGUMENT...
    eventually "$1" 1 exits_with "${@:2}"
    sed 's/^/        /' "$work/section"
}
output_has() { eventually "the output has: $*" 1 section_has "$@"; }
expect_no_difference() { eventually "a dry run finds no difference" 1 exits_with 0 apply --cluster --dry-run; }

# Checks that a dry run shows each PATTERN, applies the file, and checks that no difference is left.
show_and_apply() { # PATTERN...
    eventually "a dry run finds a difference" 1 exits_with 5 apply --cluster --dry-run
    output_has "$@"
    expect "the change is applied" 0 apply --cluster --yes
    expect_no_difference
}

boot_ids() { on_workstation kindling node status "$@" --json | jq -c '[.nodes[].result.boot_id]'; }
node_has() { kubectl get node "$1" -o json | jq -e "$2"; }
kubelet_has() { kubectl get --raw "/api/v1/nodes/$1/proxy/configz" | jq -e ".kubeletconfig | $2"; }
# Checks the running process, not its manifest.
runs_with() { # PROGRAM FLAG NODE...
    local node
    for node in "${@:3}"; do
        inside "$node" sh -c "tr '\0' '\n' </proc/\$(pidof $1)/cmdline" | grep -x -- "$2" || return 1
    done
}

# Stops the clients of `start_clients`, and checks their losses.
clients_lost_at_most() { # REQUESTS
    kill "$client"
    wait "$client" || fail "the API client failed"
    kubectl delete configmap written-before >/dev/null
    jq -c . "$work/requests.json"
    eventually "the clients lost at most $1 requests and no acknowledged write" 1 jq -e \
        ".writes.requests > 100 and .reads.lost + .writes.lost <= $1 and .forgotten == []" "$work/requests.json"
}

# Succeeds if the output of kubectl matches PATTERN, whatever its exit code.
kubectl_says() { # PATTERN ARGUMENT...
    kubectl "${@:2}" >"$work/said" 2>&1 || true
    cat "$work/said"
    grep -qE -- "$1" "$work/said"
}
