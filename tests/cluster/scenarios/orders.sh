# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Scenarios in which nodes must refuse what neither an administrator nor the image's publisher has signed.

# Scenario: An image with a publisher key refuses an unsigned update. The update is then signed for later scenarios.
unsigned_update() {
    rm -f "$UPDATE_FROM/SHA256SUMS.gpg"
    ends_with 1 '^stopped: master1: the update is not signed' "$UPDATE_FROM" --yes
    gpg1 --homedir "${PUBLISHER_KEY%/*}" --batch --detach-sign --output "$UPDATE_FROM/SHA256SUMS.gpg" "$UPDATE_FROM/SHA256SUMS"
}

# Writes an annotation through nodes/status, as the flannel token on every worker can.
annotate_as_flannel() { # NODE KEY VALUE
    printf 'header = "Authorization: Bearer %s"\n' "$(kubectl -n kube-flannel create token flannel)" |
        on_the_bridge curl -sS --fail-with-body --max-time 10 --config - --cacert "$work/state/nodes/node1/upper/etc/kubernetes/pki/ca.crt" \
            -X PATCH -H 'Content-Type: application/merge-patch+json' "https://$vip:$port/api/v1/nodes/$1/status" \
            -d "$(jq -nc --arg key "$2" --arg value "$3" '{metadata: {annotations: {($key): $value}}}')"
}
flannel_is_denied() { ! annotate_as_flannel "$@" >"$work/refused" && grep kindling-node-metadata "$work/refused"; }
has_no_task() { output_lacks . kubectl get node "$1" -o 'jsonpath={.metadata.annotations.kindling/turn}'; }

# Prints TASK with the administrator's signature. The coordinator removes an edited task that still has its original signature.
sign_task() { # NODE TASK
    local certificate text value
    certificate=$(admin_pem certificate | openssl x509 -outform DER | base64 -w 0)
    text=$(jq -c --arg node "$1" \
        '[$node, .plan, .attempt, .task, .since, .cordoned_before, (.baseline | if . then [.image, .daemon_sets, .network] else . end)]' <<<"$2")
    value=$(printf 'kindling order 1\nassignment\n%s' "$text" | openssl dgst -sha256 -sign <(admin_pem key) | base64 -w 0)
    jq -c --arg certificate "$certificate" --arg value "$value" '.signature = {certificates: [$certificate], $value}' <<<"$2"
}
admin_pem() { yaml_value "client-$1-data" <"$work/seeds/admin.conf" | base64 -d; } # certificate|key

# The maintenance window is closed, so the upgrade keeps running after the nodes have staged the image.
# Scenario: flannel's token and a writer of the plan's ConfigMap cannot make a node act. Needs `single`.
forged_orders() {
    local watcher plan node order runs
    beside=yes upgrade_command "$UPDATE_FROM" --yes --window "$(date -u -d '+6 hours' +%H:00)-$(date -u -d '+7 hours' +%H:00)" >"$work/upgrade" &
    watcher=$!
    within "all nodes have staged the image" 600 upgrade_status 'all(.node_states[]; .state == "staged")'
    plan=$(kubectl -n kube-system get configmap kindling-upgrade -o 'jsonpath={.data.plan}')
    order=$(jq -c --argjson now "$(date +%s)" '{plan: .id, attempt: 1, task: "boot", since: $now}' <<<"$plan")
    eventually "the admission policy denies a forged task" 1 flannel_is_denied node1 kindling/turn "$order"
    eventually "it denies a forged report" 1 flannel_is_denied master1 kindling/upgrade '{}'
    eventually "it allows other annotations" 1 annotate_as_flannel node1 example.test/other 1

    kubectl delete validatingadmissionpolicybinding kindling-node-metadata
    runs=$(for node in "${nodes[@]}"; do agent_runs "$node"; done)
    for node in "${nodes[@]}"; do
        eventually "without the policy, the task for $node is stored" 10 annotate_as_flannel "$node" kindling/turn "$order"
        eventually "the coordinator removes that task" 15 has_no_task "$node"
    done
    annotate_as_flannel master1 kindling/snapshot-wanted yes >/dev/null
    eventually "an unsigned snapshot request is ignored" 1 grep 'no snapshot is due' <(inside master1 kindling snapshot now --if-due)
    kubectl annotate node master1 kindling/snapshot-wanted-

    kubectl -n kube-system patch configmap kindling-upgrade --type merge \
        --patch "$(jq -c '{data: {plan: (del(.windows) | tojson)}}' <<<"$plan")"
    if wait "$watcher"; then fail "the upgrade followed a changed plan"; fi
    eventually "a changed plan stops the upgrade" 1 grep '^stopped: .*the upgrade plan does not match its signature' "$work/upgrade"
    ends_with 78 'the stored upgrade plan does not match its signature' resume
    eventually "no node has rebooted" 1 test "$(for node in "${nodes[@]}"; do agent_runs "$node"; done)" = "$runs"
    eventually "no node is cordoned" 1 all_take_pods
}
