# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Tests the network policy add-on by its effect. The image must be baked with the add-on in ADDONS=.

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
