# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Scenarios that add and remove nodes.

remove_master3() {
    say "master3 is reset and powered off"
    inside master3 kindling reset --yes
    control_planes=(master1 master2)
    members=("${control_planes[@]}")
    nodes=(master1 master2 node1)
    eventually "all nodes Ready but the one that left" 30 nodes_ready
    eventually "etcd's members are those that are left" 15 members_are_right
    power off master3
}

# Scenario: A control plane node is reset and rejoins with an empty disk under the same name.
rejoin() {
    local had=("${control_planes[@]}") nodes_had=("${nodes[@]}") members_had=("${members[@]}")
    remove_master3
    power new-disk master3
    say "power on: master3, with an empty disk"
    power on master3
    control_planes=("${had[@]}") nodes=("${nodes_had[@]}") members=("${members_had[@]}")
    all_asserted "after the one that left came back"
    eventually "a second run changes nothing" 1 clean_second_run
}

# Scenario: One control plane node is removed and a new one joins.
replace() {
    remove_master3
    say "power on: $spare"
    power on "$spare"
    control_planes+=("$spare")
    members=("${control_planes[@]}")
    nodes=("${control_planes[@]}" node1)
    machines=("${nodes[@]}")
    all_asserted "after one control plane was replaced by another"
    eventually "a second run changes nothing" 1 clean_second_run
}

# What must stay as it is on machines that were there before: how often their agent ran, and the proxy's process.
untouched() {
    local machine
    for machine in "${before[@]}"; do
        inside "$machine" kindling status --json | python3 -c 'import json, sys; s = json.load(sys.stdin); print(s["node"], s["runs"])'
        ! [[ $machine == ha* ]] || inside "$machine" pidof haproxy
    done
}
is_untouched() { [[ $(untouched | tee /dev/stderr) == "$(<"$work/untouched")" ]]; }

# The state of each API server in the metrics of a load balancer's haproxy.
servers_of() { # BALANCER
    local password
    password=$(python3 -c 'import sys, tomllib; print(tomllib.load(open(sys.argv[1], "rb"))["stats"]["password"])' "$work/secrets.toml")
    printf 'user = "kindling:%s"\n' "$password" |
        on_the_bridge curl -sS --fail --max-time 5 --config - "http://${address[$1]}:8888/metrics" | grep '^haproxy_server_status{'
}

# Both lead to this control plane, and their checks of it pass.
led_to() {
    local balancer servers
    for balancer in ha1 ha2; do
        servers=$(servers_of "$balancer") || return 1
        grep "server=\"$1\",state=\"UP\"} 1$" <<<"$servers" || return 1
    done
}

# Renders the seed of one node. The command in front decides whether the cluster can be reached.
render_for() {
    local node=$1
    shift
    "$@" "$kindling" render --cluster "$work/cluster.toml" --secrets "$work/secrets.toml" --out "$work/seeds" --node "$node" "${way[@]}"
}

# Scenario: A control plane node and a worker join after the first token has expired.
later() {
    local token before=("${machines[@]}")
    untouched >"$work/untouched"
    token=$(python3 -c 'import sys, tomllib; print(tomllib.load(open(sys.argv[1], "rb"))["token"]["value"][:6])' "$work/secrets.toml")
    say "the first bootstrap token, $token, is gone"
    kubectl -n kube-system delete secret "bootstrap-token-$token" --ignore-not-found
    sed -i 's/^made = .*/made = 2020-01-01T00:00:00Z/' "$work/secrets.toml"
    say "power on: node2, with a seed that has it"
    power on node2
    eventually "node2 reports what is wrong with its seed" 60 console_has node2 'rejected bootstrap token'
    power off node2
    # Without this link, the workstation has no way to the local cluster.
    mv "$work"/.kindling/kang.local{,.hidden}
    if render_for node2 isolated 2>"$work/refused"; then
        fail "a seed with an expired token was rendered"
    fi
    mv "$work"/.kindling/kang.local{.hidden,}
    eventually "without a way to the cluster no seed has an expired token" 1 grep -q 'expired at 2020' "$work/refused"
    way=(--kubeconfig "$work/state/admin.conf")
    render_for node2 env
    way=()
    render_for master4 on_the_bridge
    say "API servers lose the right to ask the kubelets, as in a cluster that an earlier patch of kubeadm made"
    kubectl delete clusterrolebinding kubeadm:apiserver-kubelet-client --ignore-not-found
    say "power on: master4 and node2, with fresh seeds"
    power new-disk master4 node2
    control_planes+=(master4)
    members=("${control_planes[@]}")
    nodes=("${control_planes[@]}" node1 node2)
    machines+=(master4 node2)
    all_asserted "after a control plane and a worker came later"
    eventually "both load balancers lead to master4" 15 led_to master4
    eventually "nothing changed on the machines that were there" 1 is_untouched
    machines=(master4 node2)
    eventually "a second run changes nothing" 1 clean_second_run
    say "master4 is reset: the load balancers forget it"
    inside master4 kindling reset --yes
    control_planes=(master1 master2 master3)
    members=("${control_planes[@]}")
    nodes=("${control_planes[@]}" node1 node2)
    eventually "etcd's members are those that are left" 15 members_are_right
    eventually "the load balancers do not lead to it any more" 15 not_led_to master4
    eventually "still nothing changed on the machines that were there" 1 is_untouched
}
not_led_to() {
    local balancer servers
    for balancer in ha1 ha2; do
        servers=$(servers_of "$balancer") || return 1
        ! grep "server=\"$1\",state=\"UP\"} 1$" <<<"$servers" || return 1
    done
}
