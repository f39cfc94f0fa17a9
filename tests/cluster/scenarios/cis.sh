# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Checks a hardened cluster against the CIS Kubernetes Benchmark 1.12. The conditions are in tests/lib/cis.py.

# Sections 3 and 5 have no scored item.
CIS_SCORED_CONTROL_PLANE=(1.1.{1..8} 1.1.{11..19} 1.2.2 1.2.{4..8} 1.2.10 1.2.{12..19} 1.2.{21..26} 1.2.30 1.3.{2..7} 1.4.{1..2} 2.{1..6})
CIS_SCORED_NODE=(4.1.{1..2} 4.1.{5..6} 4.1.{9..10} 4.2.{1..3} 4.2.6 4.2.10 4.3.1)

# Scenario: Every node passes each scored item of CIS 1.12. Needs the hardened profile, stacked etcd and kube-proxy.
cis() {
    local node
    for node in "${nodes[@]}"; do
        within "$node reports its kubelet's configuration" 60 save_kubelet_configuration "$node"
        if [[ " ${control_planes[*]} " == *" $node "* ]]; then
            cis_check "$node" control-plane "${CIS_SCORED_CONTROL_PLANE[@]}" "${CIS_SCORED_NODE[@]}"
        else
            cis_check "$node" worker "${CIS_SCORED_NODE[@]}"
        fi
    done
}

save_kubelet_configuration() { kubectl get --raw "/api/v1/nodes/$1/proxy/configz" >"$work/$1.configz"; }

cis_check() { # NODE ROLE SCORED-ITEM...
    eventually "$1 passes its $(($# - 2)) scored CIS items, and the unscored items of the profile" 1 cis_passes "$@"
}

cis_passes() { # NODE ROLE SCORED-ITEM...
    local report=$work/$1.cis item status=0
    # cloud-init brings Python and its YAML module into the image.
    inside "$1" timeout 120 python3 -B -c "$(<tests/lib/cis.py)" "$2" "$(<"$work/$1.configz")" >"$report" || status=$?
    sed '/^PASS /d' "$report"
    ((status == 0)) || return 1
    for item in "${@:3}"; do
        grep -qxF "PASS $item" "$report" || { echo "item $item was not checked" && return 1; }
    done
}
