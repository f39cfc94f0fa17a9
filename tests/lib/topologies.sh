# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with the reader, and with tests/lib/cluster.sh
# Creates a cluster directory from a file in tests/cluster/topologies.

declare -A address address6

list_topologies() {
    local file
    for file in tests/cluster/topologies/*.toml; do printf '%-22s %s\n' "$(basename "$file" .toml)" "$(sed -n '1s/^# //p' "$file")"; done
}

# Sets the variables that topology.py prints, and writes the cluster file.
create_cluster() { # TOPOLOGY
    local assignments part
    topology_file=tests/cluster/topologies/$1.toml
    assignments=$(python3 -B tests/lib/topology.py "$topology_file")
    eval "$assignments"
    "${RELEASED_KINDLING:-$kindling}" new "$work" --example lecture >/dev/null
    sed "s/^runtime = .*/runtime = \"${RUNTIME:-containerd}\"/" "$topology_file" >"$work/cluster.toml"
    take_version
    for part in ${WITHOUT-}; do
        case $part in
            profile) sed -i '/^\[security\]/,/^$/d' "$work/cluster.toml" ;;
            *) sed -i "/^\[security\]/a $part = false" "$work/cluster.toml" ;;
        esac
    done
}
