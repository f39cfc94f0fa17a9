# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Tests the operator's manifests, a pod network other than the add-on, and the keys that common add-ons need.

. tests/lib/apply.sh

config_map() { printf -- '---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: %s}, data: {value: "%s"}}\n' "$@"; }
config_maps_are() { # NAME=VALUE...
    [[ $(kubectl get configmaps -o json | jq -r '[.items[] | select(.data.value) | "\(.metadata.name)=\(.data.value)"] | join(" ")' | tee /dev/stderr) == "$*" ]]
}

# Prints a CRD that is too large for a client-side apply and hardly compresses, and an object of its kind.
large_crd() {
    cat <<END
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.kindling.test}
spec:
  group: kindling.test
  names: {kind: Widget, plural: widgets}
  scope: Cluster
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, description: "$(head -c 750000 /dev/urandom | base64 -w0)"}}}
---
{apiVersion: kindling.test/v1, kind: Widget, metadata: {name: first}}
END
}

# Scenario: A cluster bootstraps with its pod network, a 1 MB CRD and other objects from [[manifests]], and with open metrics ports.
form_with_manifests() {
    sed -e "s|@PODS@|10.244.0.0/16|" -e 's|@FLANNEL_BACKEND@|{"Type": "host-gw"}|' "$image/tree/usr/share/kindling/addons/flannel.yaml" >"$work/network.yaml"
    large_crd >"$work/crd.yaml"
    config_map once 1 >"$work/once.yaml"
    config_map synced 1 moved 1 removed 1 >"$work/sync.yaml"
    set_key addons '[]'
    set_key manifests '[{ source = "crd.yaml", mode = "sync" }, { source = "network.yaml" }, { source = "once.yaml" }, { source = "sync.yaml", mode = "sync" }]'
    set_key metrics '{ etcd = "0.0.0.0", kube_proxy = "0.0.0.0" }'
    render
    bootstrap
    eventually "the object of the large CRD exists" 1 kubectl get widget first
    eventually "the other objects exist" 1 config_maps_are moved=1 once=1 removed=1 synced=1
    eventually "etcd serves its metrics to the network" 1 prints '^etcd_server_has_leader 1' curl -fsS "http://${address[${members[0]}]}:2381/metrics"
    eventually "kube-proxy does too" 1 proxy_mode_is iptables
    expect_no_difference
}
proxy_mode_is() { prints "^$1" curl -fsS --max-time 3 "http://${address[node1]}:10249/proxyMode"; }

# Scenario: After `form_with_manifests`, only the manifests in sync mode follow the file and revert manual edits.
sync_manifests() {
    kubectl patch configmap once synced -p '{"data": {"value": "manual"}}'
    # The service synchronizes when it starts, which saves a wait of five minutes.
    expect "the controller restarts" 0 node restart kindling-controller master1
    within "one manual edit is reverted" 90 config_maps_are moved=1 once=manual removed=1 synced=1
    config_map once 2 >"$work/once.yaml"
    config_map synced 2 >"$work/sync.yaml"
    config_map moved 2 >"$work/added.yaml"
    sed -i 's/"crd.yaml"/"added.yaml"/' "$work/cluster.toml"
    expect "the edit of a manifest without a mode is refused" 78 apply --cluster --yes
    output_has 'once.yaml has been edited'
    sed -i 's/"once.yaml"/&, mode = "once"/' "$work/cluster.toml"
    show_and_apply 'manifests.sync.yaml.sha256' 'the mode is "once"'
    eventually "objects are updated, moved and deleted" 1 config_maps_are moved=2 once=manual synced=2
    eventually "the removed manifest has left only its CRD" 1 kubectl_says '^No resources found' get widgets
}

# Scenario: After `sync_manifests`, a manifest that the API server rejects stops the rollout, and deletes nothing.
invalid_manifest() {
    config_map Invalid_Name 3 >"$work/sync.yaml"
    expect "the rollout stops" 1 apply --cluster --yes --health-timeout 1m
    output_has '^stopped: .*manifest sync.yaml: .*Invalid_Name'
    eventually "the objects are unchanged" 1 config_maps_are moved=2 once=manual synced=2
    config_map synced 3 >"$work/sync.yaml"
    show_and_apply 'applied manifests: differs in sync.yaml'
    eventually "the corrected manifest is applied" 1 config_maps_are moved=2 once=manual synced=3
}

# Scenario: After `form_with_manifests`, kube-proxy is reconfigured, removed and installed again.
change_kube_proxy() {
    set_key kube_proxy '{ strict_arp = true }'
    set_key metrics '{ etcd = "0.0.0.0" }'
    show_and_apply 'kube-proxy: differs in ipvs.strictARP, metricsBindAddress'
    within "its pods have restarted" 120 kubectl -n kube-system rollout status daemonset kube-proxy --timeout 10s
    eventually "its metrics port is closed" 1 fails_with 'Failed to connect' curl -sS "http://${address[node1]}:10249/"
    set_key kube_proxy '{ enabled = false }'
    show_and_apply proxy.disabled
    eventually "it is removed" 1 kubectl_says NotFound -n kube-system get daemonset kube-proxy
    set_key kube_proxy
    set_key metrics '{ etcd = "0.0.0.0", kube_proxy = "0.0.0.0" }'
    show_and_apply 'kube-proxy: differs in enabled'
    within "it runs again" 120 proxy_mode_is iptables
}

# Scenario: A worker gets a sysctl and a containerd 1 or 2 runtime handler, and the control plane a secret file and a scheduler profile.
host_settings() {
    local plugin
    for plugin in grpc.v1.cri cri.v1.runtime; do
        printf '[plugins."io.containerd.%s".containerd.runtimes.second]\nruntime_type = "io.containerd.runc.v2"\noptions.SystemdCgroup = true\n' "$plugin" >"$work/$plugin.toml"
    done
    cat >"$work/scheduler.yaml" <<END
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
clientConnection: {kubeconfig: /etc/kubernetes/scheduler.conf}
profiles: [{schedulerName: default-scheduler}, {schedulerName: second}]
END
    printf '[files]\n"tokens.csv" = "canary-static-token,robot,1"\n' >>"$work/secrets.toml"
    set_key files '[{ source = "scheduler.yaml" }, { name = "tokens.csv", secret = true }]'
    set_key scheduler_args.config '"/etc/kubernetes/files/scheduler.yaml"'
    set_key api_server_args.token-auth-file '"/etc/kubernetes/files/tokens.csv"'
    set_node node1 'sysctls = { net.ipv4.ip_local_port_range = "33000 60000" }, containerd = [{ source = "grpc.v1.cri.toml" }, { source = "cri.v1.runtime.toml" }]'
    show_and_apply 'files.tokens.csv: changed' 'reboot +sysctls.net.ipv4.ip_local_port_range' 'restart +containerd'
    eventually "the sysctl is set" 1 inside node1 grep -E '^33000.60000$' /proc/sys/net/ipv4/ip_local_port_range
    eventually "the API server accepts the token of the secret file" 1 prints 'User .*robot' \
        curl -sSk -H 'Authorization: Bearer canary-static-token' "https://$vip:$port/api/v1/nodes"
    kubectl create -f - <<<'{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: second}, handler: second}'
    kubectl run second --image kindling.test/tools:1 --image-pull-policy Never --restart Never \
        --overrides '{"spec": {"schedulerName": "second", "runtimeClassName": "second"}}' --command -- true
    within "a pod runs with the new profile and handler" 120 kubectl_says Completed get pod second
    kubectl delete pod second
}

# Scenario: Without a pod network and kube-proxy, and with an external cloud provider, all agents finish. Manifests then arrive with --direct.
form_bare() {
    set_key addons '[]'
    set_key kube_proxy.enabled false
    set_key cloud_provider '"external"'
    render
    up --prepare
    power on "${machines[@]}"
    within "all agents finish" 600 agents_are_done
    eventually "neither kube-proxy nor flannel is installed" 1 kubectl_says '^No resources found' get daemonsets -A
    eventually "the Node waits for the provider" 1 node_has node1 'any(.spec.taints[]; .key == "node.cloudprovider.kubernetes.io/uninitialized")'
    config_map direct 1 >"$work/direct.yaml"
    set_key manifests '[{ source = "direct.yaml" }]'
    expect "a manifest is delivered to one node" 0 apply --cluster --direct master1 --yes
    within "it is applied" 90 config_maps_are direct=1
}
agents_are_done() {
    local node
    for node in "${nodes[@]}"; do console_has "$node" '\] scrub: done' || return 1; done
}
