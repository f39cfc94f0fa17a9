# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Tests a second subnet, a DHCP worker and dual stack. The scenarios need the topology `routed`.

# A Service picks its backends at random, so 30 requests all but certainly reach each of three nodes.
reaches_all_nodes() { # NODE SERVICE
    local answers
    answers=$(in_addon_pod "$(web_pod "$1")" "for n in \$(seq 30); do timeout 3 wget -qO- http://$2/ || exit; done") || return 1
    [[ $(sort -u <<<"$answers" | xargs | tee /dev/stderr) == "${nodes[*]}" ]]
}

# Scenario: A Service of each address family reaches the pods of all nodes, from each node and from outside.
dual_stack() {
    local family node host
    for family in 4 6; do
        kubectl apply -f - <<END
{apiVersion: v1, kind: Service, metadata: {name: web$family},
 spec: {type: NodePort, ipFamilies: [IPv$family], selector: {app: web}, ports: [{port: 80, nodePort: 3008$family}]}}
END
        for node in "${nodes[@]}"; do
            within "a pod on $node reaches all nodes through the IPv$family Service" 90 reaches_all_nodes "$node" "web$family"
            host=$(addresses_of "$node")
            if ((family == 4)); then host=${host% *}; else host=[${host#* }]; fi
            within "the NodePort responds at $host" 30 on_the_bridge curl -fsS --noproxy '*' --max-time 3 "http://$host:3008$family/"
        done
    done
    eventually "the IPv6 Service has only an address from services6" 1 kubectl_says '^fd00:10:96::[0-9a-f]+$' get service web6 -o 'jsonpath={.spec.clusterIPs[*]}'
    # shellcheck disable=SC2016
    eventually "the DHCP worker's client ID is its MAC address" 1 awk '$4 == "node2" { print; found = $5 == "01:" $2 } END { exit !found }' \
        "$work/state/dhcp.leases"
    eventually "the cluster status is healthy" 20 status_is_well
    expect_no_difference
}

# Replaces the DHCP server of `kindling up` by one that assigns only ADDRESS.
serve_only() { # ADDRESS
    local leases=--dhcp-leasefile=$PWD/$work/state/dhcp.leases
    pkill -KILL -f -- "$leases"
    rm "$work/state/dhcp.leases"
    beside=yes on_the_bridge dnsmasq --no-daemon --conf-file=/dev/null --port=0 --no-ping --dhcp-authoritative "--dhcp-range=$1,$1" "$leases" \
        2>>"$work/state/dhcp.log" &
    helpers+=($!)
}
has_rebooted() { local now && now=$(boot_ids "$1") && [[ $now != "$2" ]]; } # NODE PREVIOUS-BOOT-IDS

# Scenario: The workstation finds the DHCP worker, which returns to service after its address has changed.
dhcp_worker() {
    local before new=10.0.1.150
    [[ $(lease_of node2) != "$new" ]] || new=10.0.1.151
    eventually "the node API of the DHCP worker responds" 1 prints "$(lease_of node2)/24" kindling node network node2
    before=$(boot_ids node2)
    serve_only "$new"
    inside node2 networkctl reconfigure host0
    within "the worker reboots after its lease has changed" 300 has_rebooted node2 "$before"
    within "its Node has the new address" 180 node_has node2 ".status.addresses[0].address == \"$new\""
    all_asserted "new lease"
    expect_no_difference
}

# Scenario: A dead IPv6 gateway is reverted. A working one is applied to the static worker and the DHCP worker.
apply_gateway() {
    local node
    sed -i 's/fe80::1/fd00:1::1/' "$work/cluster.toml"
    on_the_bridge sysctl -qw net.ipv6.icmp.echo_ignore_all=1
    expect "a dead IPv6 gateway is reverted" 1 apply --cluster --yes --direct node2 --health-timeout 20s
    output_has 'the gateway fd00:1::1 is unreachable: it does not respond to neighbor solicitations'
    eventually "all nodes are ready" 1 on_workstation kindling status --watch 5m
    on_the_bridge ip address add fd00:1::1 dev br1 nodad
    show_and_apply network.gateway6
    for node in node1 node2; do eventually "$node uses the new gateway" 1 prints 'default via fd00:1::1' kindling node network "$node"; done
    dual_stack
}
