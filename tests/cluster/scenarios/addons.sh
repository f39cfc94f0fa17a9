# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Tests each optional add-on by its effect. The image must be baked with the add-on in ADDONS=.

# shellcheck source=tests/lib/vm-node.sh
. tests/lib/vm-node.sh

addon_is_listed() { grep -q "^addons = .*\"$1\"" "$work/cluster.toml"; }
addon_is_preloaded() { # NAME
    local name names share=$image/tree/usr/share/kindling
    names=$(image/steps/image-names registry.k8s.io "$share/addons/$1.yaml") || return 1
    for name in $names; do grep -qF "\"$name\"" "$share/images.json" || return 1; done
}
enable_addon() { # NAME
    eventually "the image was baked with $1 in ADDONS=" 1 addon_is_preloaded "$1"
    ! addon_is_listed "$1" || return 0
    sed -i "/^addons = /s/\]/, \"$1\"]/" "$work/cluster.toml"
    show_and_apply addons
}

# Starts a pod that meets the restricted Pod Security level and serves its name on port 8080. CLAIM is mounted at /data.
start_addon_pod() { # NAME NODE [CLAIM]
    local volume='emptyDir: {}'
    [[ -z ${3-} ]] || volume="persistentVolumeClaim: {claimName: $3}"
    kubectl apply -f - >/dev/null <<END
apiVersion: v1
kind: Pod
metadata: {name: $1, labels: {app: $1, test: addons}}
spec:
  nodeSelector: {kubernetes.io/hostname: $2}
  tolerations: [{operator: Exists}]
  terminationGracePeriodSeconds: 1
  securityContext: {runAsNonRoot: true, runAsUser: 65534, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: web
      image: kindling.test/tools:1
      command: [sh, -c, "echo $1 >/tmp/index.html && exec httpd -f -p 8080 -h /tmp"]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, $volume}]
END
    within "the pod $1 runs on $2" 300 kubectl wait "pod/$1" --for=condition=Ready --timeout=10s
}
in_addon_pod() { timeout $((60 * slow)) "$bin/kubectl" --kubeconfig "$work/state/admin.conf" exec "$1" -- sh -c "$2"; }
delete_addon_objects() { within "the test's $1 are deleted" 120 kubectl delete "$1" -l test=addons --timeout=15s; }

top_shows() { kubectl top "$@" --no-headers | grep -E ' [1-9][0-9]*m .* [1-9][0-9]*Mi'; }

# Scenario: `kubectl top` shows nodes and pods, and metrics-server verifies the kubelets. Needs ADDONS=metrics-server.
addon_metrics() {
    local node
    enable_addon metrics-server
    for node in "${nodes[@]}"; do within "kubectl top shows the usage of $node" 300 top_shows node "$node"; done
    within "kubectl top shows the usage of a pod" 120 top_shows pod -n kube-system "kube-apiserver-${control_planes[0]}"
    kubectl -n kube-system get deployment metrics-server -o json >"$work/metrics-server.json"
    eventually "metrics-server has no insecure flag" 1 jq -e \
        '.spec.template.spec.containers[0].args | any(contains("insecure")) | not' "$work/metrics-server.json"
}

# Scenario: A volume of the default StorageClass survives a power cut, and is deleted with its claim. Needs ADDONS=local-path.
addon_local_path() {
    local directory text=written-$RANDOM
    enable_addon local-path
    kubectl apply -f - >/dev/null <<'END'
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, labels: {test: addons}}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}
END
    start_addon_pod writer node1 data
    eventually "an unprivileged user writes to the volume" 5 in_addon_pod writer "echo $text | dd of=/data/file conv=fsync"
    directory=/var/mnt/local-path/$(kubectl get pvc data -o 'jsonpath={.spec.volumeName}')_default_data
    eventually "the data is in /var/mnt/local-path" 1 inside node1 grep -x "$text" "$directory/file"
    power off node1
    power on node1
    start_addon_pod reader node1 data
    within "a new pod reads the data after the reboot" 60 in_addon_pod reader "grep -x $text /data/file"
    delete_addon_objects pods,persistentvolumeclaims
    within "the volume's directory is deleted" 300 inside node1 test ! -e "$directory"
}

service_responds_outside() { # SERVICE
    local ip
    ip=$(kubectl get service "$1" -o 'jsonpath={.status.loadBalancer.ingress[0].ip}') || return 1
    echo "address: $ip"
    [[ $ip == 10.0.[01].20[0-9] ]] && on_the_bridge curl -fsS --noproxy '*' --max-time 5 "http://$ip/" | grep -x "$1"
}
service_is_announced_by() { # SERVICE NODE
    kubectl -n metallb-system get servicel2statuses -o json |
        jq -e "[.items[].status | select(.serviceName == \"$1\") | .node] == [\"$2\"]"
}

# Scenario: LoadBalancer addresses of a worker and a control plane node respond from outside the nodes. Needs ADDONS=metallb.
addon_metallb() {
    local node
    addon_is_listed metallb || set_key metallb.addresses '["10.0.0.200-10.0.0.209"]'
    enable_addon metallb
    for node in node1 "${control_planes[0]}"; do
        start_addon_pod "lb-$node" "$node"
        # With this traffic policy, only the pod's node may announce the address.
        kubectl expose pod "lb-$node" --type LoadBalancer --port 80 --target-port 8080 \
            --overrides '{"spec": {"externalTrafficPolicy": "Local"}}' >/dev/null
        within "the Service lb-$node responds at an address from the pool" 300 service_responds_outside "lb-$node"
        within "$node announces that address" 60 service_is_announced_by "lb-$node" "$node"
    done
    delete_addon_objects pods,services
}

# Scenario: In each of two subnets, only a node of that subnet announces a LoadBalancer address. Needs `routed` and ADDONS=metallb.
addon_metallb_subnets() {
    local ip name
    set_key metallb.addresses "[$(printf '"10.0.%d.200-10.0.%d.209", ' 0 0 1 1)]"
    enable_addon metallb
    # MetalLB elects a node by a hash of the address, so several addresses are needed to elect a wrong one.
    for ip in 10.0.{0,1}.20{1,2,3}; do
        name=lb-${ip//./-}
        start_addon_pod "$name" node1
        kubectl expose pod "$name" --type LoadBalancer --port 80 --target-port 8080 --load-balancer-ip "$ip" >/dev/null
        within "the Service at $ip responds" 300 service_responds_outside "$name"
        [[ $ip != 10.0.0.* ]] || within "the only node of that subnet announces it" 60 service_is_announced_by "$name" master1
    done
    delete_addon_objects pods,services
}

# Scenario: Bootstraps with the last worker in QEMU, for addon_policies on a host whose kernel lacks nft_queue. Needs the disk.
form_with_vm() {
    power_on_with_vm "${nodes[-1]}"
    within "all nodes are Ready" 400 nodes_ready
}

# The pod prints the result, so that a failure of `kubectl exec` is not mistaken for a blocked connection.
connection_is() { # open|blocked POD ADDRESS
    in_addon_pod "$2" "timeout 10 wget -qO- http://$3:8080/; case \$? in 0) echo open ;; 143) echo blocked ;; esac" | grep -x "$1"
}
apply_network_policy() { # APP RULES
    kubectl apply -f - >/dev/null <<END
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: $1, labels: {test: addons}}
spec: {podSelector: {matchLabels: {app: $1}}, $2}
END
}

# Scenario: Policies block exactly the connections that they should, also while the add-on hangs, restarts or is removed. Needs ADDONS=network-policies.
addon_policies() {
    local node=${nodes[-1]} pod server
    if ! is_vm "$node" && zgrep -qs 'CONFIG_NFT_QUEUE is not set' /proc/config.gz; then
        fail "this host's kernel lacks nft_queue: start with form_with_vm instead of bootstrap"
    fi
    enable_addon network-policies
    for pod in server allowed-local denied-local; do start_addon_pod "$pod" "$node"; done
    for pod in allowed-remote denied-remote; do start_addon_pod "$pod" "${control_planes[0]}"; done
    server=$(kubectl get pod server -o 'jsonpath={.status.podIP}')
    for pod in denied-{local,remote}; do within "without a policy, $pod connects" 60 connection_is open "$pod" "$server"; done

    apply_network_policy server \
        'ingress: [{from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [allowed-local, allowed-remote]}]}}]}]'
    for pod in denied-{local,remote}; do within "the ingress policy blocks $pod" 90 connection_is blocked "$pod" "$server"; done
    for pod in allowed-{local,remote}; do within "the ingress policy admits $pod" 30 connection_is open "$pod" "$server"; done
    apply_network_policy allowed-local 'policyTypes: [Egress]'
    within "an egress policy blocks allowed-local" 60 connection_is blocked allowed-local "$server"

    delete_addon_objects networkpolicies
    for pod in allowed-local denied-{local,remote}; do within "$pod connects again" 60 connection_is open "$pod" "$server"; done
    policy_failures "$node" "$server"
    delete_addon_objects pods
}

# The add-on must never cut off a node, and must leave nothing behind.
policy_failures() { # NODE SERVER-ADDRESS
    local on_node=(-n kube-system -l app=kube-network-policies --field-selector "spec.nodeName=$1")
    kubectl -n kube-system run host --image kindling.test/tools:1 --labels app=host,test=addons \
        --overrides "{\"spec\": {\"nodeName\": \"$1\", \"hostNetwork\": true, \"hostPID\": true, \"terminationGracePeriodSeconds\": 1}}" \
        --privileged --command -- sleep 3600
    within "a pod runs in the node's network" 300 kubectl -n kube-system wait pod/host --for=condition=Ready --timeout=10s
    kubectl -n kube-system apply -f - <<<'{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: host},
        spec: {podSelector: {matchLabels: {app: host}}, policyTypes: [Ingress, Egress]}}'
    apply_network_policy denied-local 'policyTypes: [Egress]'
    within "a later policy is in effect" 90 connection_is blocked denied-local "$2"

    kubectl -n kube-system exec host -- killall -STOP netpol
    eventually "while the add-on hangs, traffic between nodes flows despite a policy for that pod" 3 connection_is open allowed-remote "$2"
    eventually "and a selected pod stays isolated" 1 connection_is blocked denied-local "$2"
    kubectl -n kube-system exec host -- killall -CONT netpol
    within "the add-on's pod is deleted" 120 kubectl delete pods "${on_node[@]}" --timeout=15s
    eventually "traffic between nodes flows during the restart" 3 connection_is open allowed-remote "$2"
    within "the policy is enforced again" 180 connection_is blocked denied-local "$2"

    kubectl -n kube-system delete daemonset kube-network-policies --wait=false
    within "after the add-on's removal, a selected pod connects" 120 connection_is open denied-local "$2"
    kubectl -n kube-system delete pod/host networkpolicy/host --wait=false
    delete_addon_objects networkpolicies
}
