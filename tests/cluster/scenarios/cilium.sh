# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Runs the Cilium recipe. The node image needs the images of tests/kubernetes/cilium.

. tests/lib/conda.sh

# The recipe's flags, followed by those that turn off what has no image here: Envoy, and the generator of Hubble's certificates.
render_cilium_chart() {
    local values helm
    helm=$(conda_program helm kubernetes-helm 4.2.0)
    mapfile -t values < <(manual_commands recipes | grep '^recipes|Cilium|' | grep -oE -- '--set [^ ]+' | tr ' ' '\n')
    "$helm" template cilium "$(tests/kubernetes/cilium)/chart" --namespace kube-system "${values[@]}" \
        --set envoy.enabled=false,l7Proxy=false,hubble.tls.enabled=false >"$work/cilium.yaml"
    # A container cannot have a capability that its host lacks.
    grep -q cap_sys_resource <(setpriv --dump | sed 's/[ ,]/ cap_/g') || sed -i '/- SYS_RESOURCE$/d' "$work/cilium.yaml"
}

# Scenario: A hardened cluster bootstraps with Cilium, and without kube-proxy.
form_cilium() {
    render_cilium_chart
    sed -i '/^addons = /d' "$work/cluster.toml"
    set_key addons '[]'
    awk '/^## / { inside = $2 == "Cilium" } inside && /\[kube_proxy\]/ { copy = 1 } /```$/ { copy = 0 } copy { sub(/^ +/, ""); print }' docs/recipes.md >>"$work/cluster.toml"
    render
    bootstrap
    eventually "Cilium is the only DaemonSet in kube-system" 1 kubectl_says '^cilium$' -n kube-system get daemonsets -o 'jsonpath={.items[*].metadata.name}'
    eventually "Cilium replaces kube-proxy" 1 kubectl_says 'KubeProxyReplacement: +True' -n kube-system exec daemonset/cilium -- cilium-dbg status
    within "the cluster is healthy" 120 status_is_well
}

reaches_web() { kubectl exec "$(web_pod "$1")" -- timeout 3 wget -qO- "http://$(kubectl get "$(web_pod "$2")" -o 'jsonpath={.status.podIP}')/"; } # FROM TO
is_blocked() { ! reaches_web "$@" && kubectl exec "$(web_pod "$1")" -- true; }

# Scenario: A NodePort responds, and a NetworkPolicy blocks and allows connections.
cilium_traffic() {
    kubectl apply -f - <<<'{apiVersion: v1, kind: Service, metadata: {name: outside}, spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30084}]}}'
    within "the NodePort responds" 60 on_the_bridge curl -fsS --noproxy '*' --max-time 3 "http://${address[node1]}:30084/"
    within "a pod reaches a pod on the other node" 60 reaches_web master1 node1
    kubectl apply -f - <<<'{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: web},
        spec: {podSelector: {matchLabels: {app: web}}, ingress: [{from: [{podSelector: {matchLabels: {access: granted}}}]}]}}'
    within "the policy blocks that connection" 60 is_blocked master1 node1
    kubectl label "$(web_pod master1)" access=granted
    within "it admits a pod with the right label" 60 reaches_web master1 node1
    eventually "it still blocks the other pod" 1 is_blocked node1 master1
    kubectl label "$(web_pod master1)" access-
    kubectl delete networkpolicy/web service/outside
}

# Scenario: The checks of `cilium_traffic` still hold after an upgrade.
cilium_after_upgrade() { cilium_traffic; }
