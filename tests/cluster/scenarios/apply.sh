# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# shellcheck disable=SC2119  # without arguments, boot_ids lists all nodes
# Changes a running cluster with `kindling apply --cluster`.

. tests/lib/apply.sh

all_serve() { # NAME
    local node
    for node in "${control_planes[@]}"; do api_at "${address[$node]}:6443" --tls-server-name "$1" get --raw /readyz || return 1; done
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
