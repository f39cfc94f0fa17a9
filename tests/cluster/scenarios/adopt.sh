# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Migrates a cluster that was built without Kindling. The scenarios need the topology `hand-built`. They enter only the old machines,
# as their administrator would with SSH.

by_hand() { inside "$1" env -i PATH=/usr/sbin:/usr/bin bash /var/lib/lecture/by-hand "${@:2}"; } # MACHINE ARGUMENT...
has_booted() { [[ $(inside "$1" systemctl is-system-running) =~ running|degraded ]]; }

# Scenario: The cluster is built with plain kubeadm, keepalived and HAProxy, on machines whose agent is masked.
form_by_hand() {
    local machine
    for machine in "${machines[@]}"; do sed -i '/^write_files:/,$d' "$work/seeds/$machine/user-data"; done
    up --prepare
    for machine in "${machines[@]}"; do
        ln -s /dev/null "$work/state/nodes/$machine/upper/etc/systemd/system/kindling.service"
        install -D -t "$work/state/nodes/$machine/var/lib/lecture" tests/lib/by-hand tools/bench.d/vip/lecture/*
    done
    power on "${machines[@]}"
    for machine in "${machines[@]}"; do within "$machine has booted" 120 has_booted "$machine"; done
    eventually "ha1 runs the lecture's configuration" 1 by_hand ha1 balancer 1
    eventually "ha2 runs the lecture's configuration" 1 by_hand ha2 balancer 2
    for machine in "${nodes[@]}"; do eventually "$machine is prepared" 1 by_hand "$machine" prepare; done
    eventually "kubeadm init succeeds" 1 by_hand master1 init "$version"
    for machine in master2 master3; do eventually "$machine joins" 1 by_hand "$machine" join --control-plane; done
    eventually "node1 joins" 1 by_hand node1 join
    inside node1 sh -c 'echo "maxPods: 150" >>/var/lib/kubelet/config.yaml && systemctl restart kubelet'

    # The workstation gets only what the administrator would copy.
    rm -r "$work"/{cluster.toml,secrets.toml,seeds}
    cp -r "$work/state/nodes/master1/upper/etc/kubernetes" "$work"
    cp "$work/kubernetes/admin.conf" "$work"
    sed "s|server: .*|$(grep -o 'server: .*' "$work/state/admin.conf")\n    tls-server-name: kubernetes|" "$work/admin.conf" >"$work/forwarded.conf"
    mv "$work/forwarded.conf" "$work/state/admin.conf"
    mkdir "$work/path"
    ln -s "$(realpath "$kindling")" "$(realpath "$bin/kubectl")" "$work/path"
    within "all nodes are Ready" 180 nodes_ready
    create_survivors
}

create_survivors() {
    kubectl label node node1 zone=a node-role.kubernetes.io/worker=
    kubectl create secret generic survivor --from-literal password=from-before
    kubectl create serviceaccount survivor
    kubectl create token survivor --duration 24h >"$work/token"
    kubectl apply -f - <<END
{apiVersion: apps/v1, kind: Deployment, metadata: {name: survivor}, spec: {selector: {matchLabels: {app: survivor}}, template: {
  metadata: {labels: {app: survivor}},
  spec: {terminationGracePeriodSeconds: 1, tolerations: [{key: node-role.kubernetes.io/control-plane}], volumes: [{name: cache, emptyDir: {}}],
    containers: [{name: a, image: "kindling.test/tools:1", command: [sleep, "99999"]}]}}}}
END
    eventually "the Deployment is available" 20 kubectl rollout status deployment/survivor --timeout=10s
    addon_objects >"$work/addons"
}
addon_objects() { kubectl -n kube-flannel get daemonsets,configmaps --field-selector metadata.name!=kube-root-ca.crt -o json | jq '[.items[] | .metadata.uid, .spec, .data]'; }
kubeadm_objects() { kubectl -n kube-system get configmaps -o 'jsonpath={range .items[*]}{.metadata.name} {.metadata.resourceVersion}{"\n"}{end}' | grep -E '^(kube|core)'; }

ADOPT=(adopt refused --kubeconfig admin.conf --from kubernetes --gateway 10.0.0.2/24 --vip 10.0.0.10)

# Scenario: `kindling adopt` refuses what is unsafe, and describes the cluster without changing it.
adopt() {
    kubectl -n kube-system get configmap kubeadm-config -o json | jq 'del(.metadata.resourceVersion)' >"$work/kubeadm-config"
    sed 's/controlPlaneEndpoint: [^\]*\\n//' "$work/kubeadm-config" | kubectl replace -f -
    mv "$work/kubernetes/enc" "$work"
    expect "a cluster without an endpoint is refused" 78 "${ADOPT[@]}"
    output_has 'controlPlaneEndpoint: the cluster has none' 'copy /etc/kubernetes/enc/enc.yaml from a control plane node'
    eventually "nothing is written" 1 test ! -e "$work/refused"
    mv "$work/enc" "$work/kubernetes"
    kubectl replace -f "$work/kubeadm-config"

    kubeadm_objects >"$work/kubeadm-objects"
    follow_manual adopt "2. Describe the cluster"
    cat "$work/section" "$work/cluster.toml"
    output_has 'labels.node-role.kubernetes.io/worker' 'pod default/survivor-.*: emptyDir cache'
    eventually "only the secrets file has the encryption key" 1 test "$(cd "$work" && grep -rl aescbc cluster.toml secrets.toml files)" = secrets.toml
    expect "a rollout is refused" 78 reboot --all --yes
    output_has 'migration .* is unfinished' 'kindling node remove node1'
}

migration() { on_workstation kindling status --json | jq -er ".migration | $1"; } # FILTER
is_off() { ! inside "$1" true; }
shut_down() { # MACHINE
    inside "$1" systemctl poweroff --no-block
    within "$1 has shut down" 150 is_off "$1"
    power off "$1"
}

# The old disk is kept, so that the machine can return.
replace_old_node() { # NODE
    if [[ $1 == node1 ]]; then follow_manual adopt "3. Replace the nodes" 2; else expect "$1 is taken out" 0 node remove "$1" --yes; fi
    [[ $1 != ha* ]] || inside "$1" systemctl disable --now keepalived
    [[ $1 != master1 ]] || eventually "a second control plane node cannot leave" 1 fails_with 'master1 is cordoned' kindling node remove master2 --yes
    [[ $1 != master* ]] || inside "$1" sh -c 'systemctl stop kubelet && pkill kube-apiserver && sleep 5'
    shut_down "$1"
    rm -rf "$work/old-$1"
    mv "$work/state/nodes/$1" "$work/old-$1"
    if [[ $1 == node1 ]]; then follow_manual adopt "3. Replace the nodes" 3; else expect "$1 gets a seed" 0 render --node "$1"; fi
    power new-disk "$1"
    within "$1 is ready" 400 prints '"agent": *"done"' kindling node status "$1" --json
}

return_old_node() { # NODE
    within "$1 is removed" 60 on_workstation kindling node remove "$1" --yes
    within "$1 has shut down" 150 is_off "$1"
    power off "$1"
    rm -rf "$work/state/nodes/$1"
    mv "$work/old-$1" "$work/state/nodes/$1"
    power on "$1"
    within "the old $1 has booted" 120 has_booted "$1"
}

vip_owners() {
    local machine
    for machine in ha1 ha2; do [[ $(ip -n "$1-$machine" -4 -o address show 2>/dev/null) != *"inet $vip/"* ]] || printf '%s ' "$machine"; done
    echo
}
vip_owner_is() { [[ $(vip_owners "kindling-$(id)" | tee /dev/stderr) == "$1 " ]]; }

# Scenario: A worker, a load balancer and a control plane node are replaced, and their old machines return.
go_back() {
    replace_old_node node1
    return_old_node node1
    kubectl label node node1 zone=a
    replace_old_node ha1
    eventually "the new load balancer leaves the VIP to the old one" 1 vip_owner_is ha2
    inside ha2 systemctl stop keepalived
    within "it takes over once the old keepalived stops" 10 vip_owner_is ha1
    inside ha2 systemctl start keepalived
    within "it yields when the old keepalived returns" 15 vip_owner_is ha2
    return_old_node ha1
    inside ha1 systemctl enable --now keepalived
    replace_old_node master1
    return_old_node master1
    eventually "the old control plane node is reset" 1 inside master1 sh -c \
        'systemctl stop kubelet && kubeadm reset --force --cri-socket unix:///run/containerd/containerd.sock && rm -rf /var/lib/etcd/member'
    eventually "its certificates are uploaded" 1 inside master2 kubeadm init phase upload-certs --upload-certs --certificate-key "$(sha256sum <<<certificates | cut -c 1-64)"
    eventually "it joins with kubeadm" 1 by_hand master1 join --control-plane
    within "all nodes are Ready" 180 nodes_ready
    eventually "etcd has its three members" 15 members_are_right
    eventually "all nodes are old again" 15 migration '(.left | length) == 6 and all(.left[]; .state == "old")'
    eventually "kubeadm's ConfigMaps are untouched" 1 diff "$work/kubeadm-objects" <(kubeadm_objects)
}

# Scenario: All nodes are replaced in the order that `kindling status` suggests, while a client writes.
migrate() {
    local node order=() sampler namespace
    namespace=kindling-$(id)
    while sleep 0.05; do vip_owners "$namespace"; done >"$work/vip-owners" &
    sampler=$!
    helpers+=("$sampler")
    every=100ms start_clients
    within "the cluster is healthy" 120 on_workstation kindling status
    follow_manual adopt "3. Replace the nodes" 1
    output_has 'migration: 6 node' 'next: run .kindling node remove node1'
    while node=$(migration '.left[0].name'); do
        [[ " ${order[*]} " != *" $node "* ]] || fail "$node is still left after its replacement"
        order+=("$node")
        replace_old_node "$node"
        within "the cluster is healthy after $node" 180 on_workstation kindling status
    done
    eventually "the order is workers, load balancers, control plane" 1 test "${order[*]}" = "node1 ha1 ha2 master1 master2 master3"
    eventually "an upgrade is still refused" 1 fails_with 'migration .* is unfinished' kindling upgrade "$(realpath "$UPDATE_FROM")" --yes
    follow_manual adopt "4. Finish"
    cat "$work/section"
    expect_no_difference
    kill "$sampler"
    uniq -c "$work/vip-owners"
    eventually "the VIP never had two owners" 1 test "$(sort -u "$work/vip-owners" | grep . | xargs -d '\n')" = "ha1  ha2 "
    clients_lost_at_most 200
    all_asserted "after the migration"
    survivors
}

# Scenario: The Secret, the token, the Deployment, the settings and the pod network of the hand-built cluster still work.
survivors() {
    local node
    for node in "${control_planes[@]}"; do
        eventually "$node decrypts the Secret" 1 test "$(api_at "${address[$node]}:6443" get secret survivor -o 'jsonpath={.data.password}' | base64 -d)" = from-before
        eventually "$node accepts the token" 1 accepts_old_token "$node"
    done
    eventually "the Deployment is available" 20 kubectl rollout status deployment/survivor --timeout=10s
    eventually "the audit log is written" 1 prints '"name":"survivor"' kindling node logs master1 --audit
    eventually "the kubelet has both settings" 1 kubelet_has node1 '.maxPods == 150 and .podPidsLimit == 5000'
    eventually "the Node has its label" 1 node_has node1 '.metadata.labels.zone == "a"'
    eventually "the pod network is untouched" 1 diff "$work/addons" <(addon_objects)
}
accepts_old_token() { # NODE
    jq -Rn '{apiVersion: "authentication.k8s.io/v1", kind: "TokenReview", spec: {token: input}}' <"$work/token" |
        api_at "${address[$1]}:6443" create -f - -o 'jsonpath={.status.user.username}' | grep -x system:serviceaccount:default:survivor
}
