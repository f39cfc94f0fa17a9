# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Changes a running cluster with `kindling apply --cluster` and `kindling reboot --cluster`.

. tests/lib/apply.sh

# Scenario: One rollout applies a change of each class while clients write, and an old seed does not undo it.
apply_core() {
    expect_no_difference
    refused_changes
    start_clients
    set_key cert_sans '["api.example.org"]'
    set_key api_server_args.max-requests-inflight '"800"'
    set_node node1 'labels = { tier = "a" }, kubelet = { maxPods = 77 }, cards = [{ mac = "52:54:00:00:00:99" }]'
    # The change reboots node1, and cloud-init then writes the previous role file again.
    attach_old_seed node1
    show_and_apply 'reload +cert_sans' 'restart +api_server_args' 'drain +node.kubelet.maxPods' 'reboot +cards'
    clients_lost_at_most 3
    eventually "each API server has the flag" 1 runs_with kube-apiserver --max-requests-inflight=800 "${control_planes[@]}"
    eventually "each API server has the name" 1 all_serve api.example.org
    eventually "the kubelet has its setting" 5 kubelet_has node1 '.maxPods == 77'
    eventually "the Node has its label, and is schedulable" 1 node_has node1 '.metadata.labels.tier == "a" and (.spec.unschedulable | not)'
    eventually "the old seed was ignored" 1 prints "ignoring the seed's settings" kindling node logs node1 --unit kindling
}

refused_changes() {
    cp "$work/cluster.toml" "$work/saved.toml"
    set_key pods '"10.200.0.0/16"'
    expect "a new pod CIDR is refused" 78 apply --cluster --yes
    output_has 'not possible +pods: "10.244.0.0/16" -> "10.200.0.0/16"' 'create a new cluster'
    cp "$work/saved.toml" "$work/cluster.toml"
    set_key flannel.backend '"host-gw"'
    expect "a new flannel backend is refused" 78 apply --cluster --yes
    output_has 'not possible +flannel.backend' 'edit configmap kube-flannel-cfg'
    sed '/^node1 /d' "$work/saved.toml" >"$work/cluster.toml"
    expect "a worker that is missing from the file is only reported" 0 apply --cluster --yes
    output_has '^node1: missing from the cluster file'
    sed '/^master3 /d' "$work/saved.toml" >"$work/cluster.toml"
    eventually "a missing control plane node blocks the rollout" 1 exits_with 78 apply --cluster --yes
    output_has 'master3 is still part of the cluster'
    cp "$work/saved.toml" "$work/cluster.toml"
}

all_serve() { # NAME
    local node
    for node in "${control_planes[@]}"; do api_at "${address[$node]}:6443" --tls-server-name "$1" get --raw /readyz || return 1; done
}

# The new instance ID stands for any other seed that was rendered before the change.
attach_old_seed() { # NODE
    sed -i 's/^instance-id: "/&old-/' "$work/seeds/$1/meta-data"
    attach_seed "$1"
}

# Scenario: A change of each class is rolled out separately while clients write. The reboot includes every node.
apply_classes() {
    local boots
    boots=$(boot_ids)
    start_clients
    set_key cert_sans '["reload.example.org"]'
    set_in_table network dns '["10.0.0.53"]'
    set_in_table network timezone '"Asia/Shanghai"'
    set_node master2 'labels = { "topology.kubernetes.io/zone" = "b" }, taints = ["dedicated=api:NoSchedule"]'
    show_and_apply '^master2: reload$' 'reload +network.dns' 'reload +taints'
    eventually "each API server has the name" 1 all_serve reload.example.org
    eventually "the node uses the DNS server" 1 inside node1 grep -x 'nameserver 10.0.0.53' /run/systemd/resolve/resolv.conf
    eventually "the node has the time zone" 1 test "$(inside node1 date +%z)" = +0800
    eventually "the taint is replaced" 1 node_has master2 '[.spec.taints[].key] == ["dedicated"]'

    apply_flag
    set_node node1 'kubelet = { maxPods = 66, cpuManagerPolicy = "static", kubeReserved = { cpu = "500m" } }'
    show_and_apply '^node1: drain'
    eventually "the kubelet has its settings" 5 kubelet_has node1 '.maxPods == 66 and .cpuManagerPolicy == "static"'
    eventually "no node has rebooted so far" 1 test "$(boot_ids)" = "$boots"

    set_in_table network mtu 1400
    show_and_apply 'master1, master2, master3.*: reboot$' 'network.mtu: \(not set\) -> 1400'
    eventually "the pods have the new MTU" 15 pod_mtu_is 1350
    clients_lost_at_most 3
    all_asserted "after a change of each class"
    eventually "the agent finds nothing to change" 1 clean_second_run
}
pod_mtu_is() { [[ $(kubectl exec "$(web_pod node1)" -- cat /sys/class/net/eth0/mtu) == "$1" ]]; }

# Scenario: Changes one API server flag, and records the time for `make bench`.
apply_flag() {
    local start=$SECONDS value=$((600 + SECONDS))
    set_key api_server_args.max-requests-inflight "\"$value\""
    expect "a flag is applied" 0 apply --cluster --yes
    echo $((SECONDS - start)) >>"$work/flag-seconds"
    output_has 'restart +api_server_args.max-requests-inflight'
    eventually "each API server has the flag" 1 runs_with kube-apiserver "--max-requests-inflight=$value" "${control_planes[@]}"
    expect_no_difference
}

# Scenario: Flags of etcd and the other components, kubelet settings, credentials, the proxies and VRRP are changed.
apply_services() {
    local holder=${vip_holders[0]}
    set_key etcd_args.max-request-bytes '"3000000"'
    set_key scheduler_args.v '"1"'
    set_key controller_manager_args.terminated-pod-gc-threshold '"100"'
    set_key kubelet.containerLogMaxFiles 7
    set_key vrrp.advert_ms 500
    set_key snapshots.keep 9
    set_in_table network http_proxy '"http://10.0.0.2:3128"'
    printf '\n[[registries]]\nhost = "new.test"\nusername = "robot"\n' >>"$work/cluster.toml"
    printf '\n[registries."new.test"]\npassword = "canary-password"\n' >>"$work/secrets.toml"
    [[ $topology != lecture && $topology != stacked ]] || set_in_table endpoint proxy '"nginx"'
    show_and_apply 'registries.new.test.password: changed$' 'ConfigMap kube-system/kubelet-config'
    eventually "etcd has the flag" 1 inside "${members[0]}" sh -c "cat /proc/\$(pidof etcd)/cmdline /proc/\$(pidof etcd)/environ | grep -aic 'max.request.bytes=3000000'"
    eventually "the scheduler has the flag" 1 runs_with kube-scheduler --v=1 "${control_planes[@]}"
    eventually "the controller manager has the flag" 1 runs_with kube-controller-manager --terminated-pod-gc-threshold=100 "${control_planes[@]}"
    eventually "the kubelet has the setting" 5 kubelet_has node1 '.containerLogMaxFiles == 7'
    eventually "containerd has the proxy" 1 inside node1 sh -c "grep -ac HTTP_PROXY=http://10.0.0.2:3128 /proc/\$(pidof containerd)/environ"
    eventually "containerd has the password" 1 inside node1 grep -c canary-password /etc/containerd/config.toml
    eventually "the password is neither in etcd nor in a log" 1 has_no_canary
    eventually "keepalived has the interval" 1 inside "$holder" grep 'advert_int 0.50' /etc/keepalived/keepalived.conf
    [[ $topology != lecture && $topology != stacked ]] || eventually "nginx has replaced HAProxy" 1 inside "$holder" sh -c 'pidof nginx && ! pidof haproxy'
    all_asserted "after the services were changed"
    eventually "the agent finds nothing to change" 1 clean_second_run
}
has_no_canary() {
    on_workstation kindling node logs --all --lines 5000 >"$work/journals" &&
        ! grep -ral canary-password "$work/journals" "$work/state/nodes/${members[0]}/var/lib/etcd"
}

# Scenario: A flag crashes the API server. The first node reverts it, and the rollout stops there.
apply_crash() {
    set_key api_server_args.event-ttl '"soon"'
    expect "the rollout stops" 1 apply --cluster --yes
    output_has '^stopped: master[123]: kube-apiserver is not running; last error: .*event-ttl.*previous configuration'
    eventually "only one node has tried the flag" 1 test "$(grep -c '\] master[123]: failed' "$work/section")" = 1
    eventually "all API servers are ready" 1 all_serve kubernetes
    set_key api_server_args.event-ttl
    expect "the corrected file closes the rollout" 0 apply --cluster --yes
    # If an earlier scenario has left another difference in the file, a new rollout replaces the stopped one.
    output_has '^(aborted|done)'
    expect_no_difference
}

# Scenario: A node reverts without help after it is cut off, gets a dead gateway, or loses power during a change.
apply_faults() {
    cp "$work/cluster.toml" "$work/saved.toml"
    say "node1 gets a second NIC without a cable, and its address moves there"
    ip -n "kindling-$(id)-node1" link add spare address 52:54:00:00:00:77 type veth peer name unplugged
    sed -i '/^node1 /s/ }$/, mac = "52:54:00:00:00:77" }/' "$work/cluster.toml"
    expect "the rollout stops" 1 apply --cluster --yes --health-timeout 1m
    output_has '^stopped: node1: the gateway 10.0.0.2 is unreachable.*previous configuration'
    eventually "node1 is schedulable again" 1 is_schedulable node1
    cp "$work/saved.toml" "$work/cluster.toml"

    set_in_table network gateway '"10.0.0.250"'
    expect "a dead gateway is reverted" 1 apply --cluster --yes --direct node1 --health-timeout 20s
    output_has 'the gateway 10.0.0.250 is unreachable: it does not respond'
    cp "$work/saved.toml" "$work/cluster.toml"
    eventually "all nodes are ready" 1 on_workstation kindling status --watch 5m
    expect_no_difference

    say "a node loses power before its change is confirmed"
    set_key kubelet.containerLogMaxSize '"20Mi"'
    on_workstation kindling apply --cluster --yes >"$work/background" 2>&1 &
    within "a node is trying the change" 120 grep -m1 -oP 'master.(?=: waiting for the health)' "$work/background"
    local node
    node=$(<"$work/last")
    power off "$node"
    power on "$node"
    wait $! && fail "the rollout has succeeded"
    eventually "the rollout has stopped at $node" 1 grep "^stopped: $node: the node rebooted or lost power" "$work/background"
    eventually "its kubelet has the previous setting" 15 kubelet_has "$node" '.containerLogMaxSize == "10Mi"'
    expect "the rollout is resumed" 0 rollout resume
    expect "it finishes" 0 rollout watch
    expect_no_difference
}

# Scenario: Manual edits show as drift and are corrected. A rescue seed overrides an applied change once.
apply_drift() {
    inside node1 sh -c 'echo "10.9.9.9 manual" >>/etc/hosts; echo "registryBurst: 3" >>/var/lib/kubelet/config.yaml'
    inside master1 sed -i 's/^\( *\)- "\?kube-scheduler"\?$/&\n\1- --v=2/' /etc/kubernetes/manifests/kube-scheduler.yaml
    within "the cluster is healthy" 120 exits_with 0 status --cluster
    output_has '/etc/hosts: differs' 'config.yaml: differs in registryBurst' 'kube-scheduler.yaml: differs in --v$'
    show_and_apply '^node1: restart'

    set_in_table network dns '["10.0.0.54"]'
    on_workstation kindling render --node node1 --rescue >/dev/null
    attach_seed node1
    power off node1
    power on node1
    within "the rescue seed takes effect" 180 inside node1 grep -x 'nameserver 10.0.0.54' /run/systemd/resolve/resolv.conf
    eventually "all nodes are ready" 1 on_workstation kindling status --watch 5m
    set_in_table network dns '["10.0.0.55"]'
    show_and_apply '\["10.0.0.54"\] -> \["10.0.0.55"\]'
    attach_old_seed node1
    expect "the node reboots with the used rescue seed" 0 reboot --cluster cluster.toml node1 --yes
    eventually "the node keeps the applied DNS server" 1 inside node1 grep -x 'nameserver 10.0.0.55' /run/systemd/resolve/resolv.conf
    expect_no_difference
}

# Scenario: `--direct` repairs a worker's DNS server while all control plane nodes are off.
apply_direct() {
    power off "${control_planes[@]}"
    set_in_table network dns '["10.0.0.56"]'
    eventually "a rollout is impossible" 1 fails_with '--direct NODE' kindling apply --cluster --yes
    expect "one node is changed directly" 0 apply --cluster --direct node1 --yes
    eventually "the node uses the DNS server" 1 inside node1 grep -x 'nameserver 10.0.0.56' /run/systemd/resolve/resolv.conf
    expect "that node shows no difference" 0 apply --cluster --direct node1 --dry-run
    power on master1
    within "master1 responds" 120 exits_with 5 apply --cluster --direct master1 --dry-run
    expect "a node whose agent waits for the cluster is changed too" 0 apply --cluster --direct master1 --yes
    power on "${control_planes[@]}"
    eventually "all nodes are ready" 1 on_workstation kindling status --watch 10m
    expect "the other nodes follow" 0 apply --cluster --yes
    expect_no_difference
}

# Scenario: The VIP moves to another address with `--direct`, as the manual describes.
apply_vip() {
    local node
    set_in_table endpoint vip '"10.0.0.20"'
    expect "a rollout is refused" 78 apply --cluster --yes
    for node in "${vip_holders[@]}" "${machines[@]}"; do expect "$node is changed" 0 apply --cluster --direct "$node" --yes --force; done
    vip=10.0.0.20
    expect "the status fails with the old admin.conf" 1 status --cluster
    output_has "kubeconfig does not use the cluster file's VIP"
    expect "admin.conf is rendered again" 0 render
    eventually "it has the new VIP" 1 grep "server: https://$vip:" "$work/seeds/admin.conf"
    expect "kubeadm's ConfigMap follows" 0 apply --cluster --yes
    expect_no_difference
    eventually "each API server has the address" 1 all_serve "$vip"
    eventually "one node owns the VIP" 5 one_holder
    within "the cluster is healthy" 120 exits_with 0 status --cluster
}

# Scenario: The spare nodes of `later` or `grown` are added with `apply` and their seeds, and no other node reboots.
apply_new_nodes() {
    local boots node before=("${machines[@]}")
    boots=$(boot_ids "${before[@]}")
    set_key api_server_args.max-requests-inflight '"900"'
    set_key kubelet.containerLogMaxFiles 8
    for node in $spare; do rm -r "${work:?}/seeds/$node"; done
    expect "the new lines are applied" 0 apply --cluster --yes
    for node in $spare; do
        power new-disk "$node"
        machines+=("$node")
        [[ $node != master* ]] || control_planes+=("$node")
        [[ $node != master* || ${vip_holders[0]} != master* ]] || vip_holders+=("$node")
    done
    members=("${control_planes[@]}") nodes=("${control_planes[@]}" node1 node2)
    eventually "all nodes are ready" 1 on_workstation kindling status --watch 10m
    all_asserted "after the nodes were added"
    expect_no_difference
    eventually "the old worker resolves the new one" 1 inside node1 getent hosts node2
    eventually "no old node has rebooted" 1 test "$(boot_ids "${before[@]}")" = "$boots"
    for node in "${vip_holders[@]}"; do eventually "$node takes part in VRRP" 1 inside "$node" systemctl is-active keepalived; done
}

# Scenario: A rolling reboot waits for its window, excludes other rollouts, and can be aborted, paused and resumed.
rolling_reboot() {
    local boots
    boots=$(boot_ids)
    on_workstation kindling reboot --cluster --yes --window "$(date -ud '+3 hours' +%H:00)-$(date -ud '+4 hours' +%H:00)" >"$work/background" 2>&1 &
    within "the reboot waits for its window" 120 rollout_shows '^rolling reboot' 'next maintenance window'
    set_key snapshots.every_hours 5
    expect "a configuration change is refused meanwhile" 78 apply --cluster --yes
    output_has 'rolling reboot .* is already in progress'
    set_key snapshots.every_hours
    expect "the reboot is aborted" 0 rollout abort
    wait $! && fail "an aborted rollout has reported success"
    eventually "no node has rebooted" 1 test "$(boot_ids)" = "$boots"

    on_workstation kindling reboot --cluster --yes >"$work/background" 2>&1 &
    within "the first node reboots" 180 grep ': rebooting' "$work/background"
    within "the rollout is paused" 180 exits_with 0 rollout pause
    within "that node finishes" 300 rollout_shows ': paused' ': done' 'node1: waiting$'
    expect "the rollout is resumed" 0 rollout resume
    wait $! || fail "the rolling reboot has failed: $(<"$work/background")"
    cat "$work/background"
    eventually "every node has rebooted" 1 jq -en "$(boot_ids) - $boots - [null] | length == ${#machines[@]}"
    eventually "every node is schedulable" 1 all_take_pods
}

# Scenario: One node bootstraps. It is drained and reboots, although cluster DNS cannot start until it is uncordoned. Needs `demo-single`.
form_only_node() {
    up
    set_in_table network mtu 1400
    expect "the change is applied" 0 apply --cluster --yes --health-timeout 3m
    output_has '^cp1: reboot'
    within "the cluster is healthy" 120 on_workstation kindling status
    expect_no_difference
}
