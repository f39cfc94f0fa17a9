# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Rollouts that would harm workloads.

lack_pods() { # DEPLOYMENTS
    kubectl -n shop get deployments -o json | jq -e "[.items[] | select(.status.readyReplicas != 1) | .metadata.name] | debug | . == $1"
}

# Scenario: Before it enforces Pod Security, `apply` names exactly the workloads whose pods the API server then rejects. Needs WITHOUT=pod_security.
pod_security_preview() {
    local name pod=(--image kindling.test/tools:1 --image-pull-policy Never)
    for name in shop labelled exempt; do
        kubectl create namespace "$name"
        within "$name has a privileged pod" 30 kubectl -n "$name" run root "${pod[@]}" --privileged --command -- sleep 10000
    done
    kubectl label namespace labelled pod-security.kubernetes.io/enforce=privileged
    for name in agent logs plain; do kubectl -n shop create deployment "$name" --image kindling.test/tools:1 -- sleep 10000; done
    kubectl -n shop patch deployment agent -p '{"spec": {"template": {"spec": {"hostPID": true}}}}'
    kubectl -n shop patch deployment logs -p '{"spec": {"template": {"spec": {"volumes": [{"name": "logs", "hostPath": {"path": "/var/log"}}]}}}}'
    for name in agent logs plain; do within "$name runs" 120 kubectl -n shop rollout status "deployment/$name" --timeout 5s; done
    set_in_table security pod_security
    set_in_table security pod_security_exempt '["exempt"]'
    expect "the change is refused" 78 apply --cluster --yes
    output_has 'Deployment shop/agent: host namespaces$' 'Deployment shop/logs: hostPath volumes$' 'Pod shop/root: privileged$'
    eventually "no other workload is named" 1 test "$(grep -c 'Pod Security would reject' "$work/section")" = 3
    expect "the operator goes on" 0 apply --cluster --yes --ignore-pod-security
    kubectl -n shop delete pods --all --grace-period 1
    within "the API server rejects the pods of the same Deployments" 90 lack_pods '["agent","logs"]'

    set_in_table security pod_security_exempt
    expect "the removal of an exemption is refused too" 78 apply --cluster --yes
    output_has 'Pod exempt/root: privileged$'
    on_workstation kubectl --kubeconfig seeds/admin.conf label --overwrite namespace exempt pod-security.kubernetes.io/enforce=privileged
    expect "the remedy lets it pass" 0 apply --cluster --yes
    kubectl delete namespace shop labelled exempt --wait=false
}

# Scenario: A node fails its health checks in a rolling reboot. `resume` checks that node again before it touches another one.
resume_failed_node() {
    local config boots
    config=$(kubectl -n kube-flannel get configmap kube-flannel-cfg -o 'jsonpath={.data.net-conf\.json}')
    boots=$(boot_ids node2)
    set_flannel_config x
    expect "the rollout stops at the first worker" 1 reboot --role worker --yes --health-timeout 1m
    output_has '^stopped: node1: unhealthy'
    expect "it is resumed without a repair" 0 rollout resume
    expect "it stops again" 1 rollout watch
    output_has '^stopped: node1: unhealthy'
    eventually "only the failed node is cordoned" 1 test "$(cordoned)" = node1
    eventually "the second worker has not rebooted" 1 test "$(boot_ids node2)" = "$boots"
    set_flannel_config "$config"
    kubectl -n kube-flannel delete pod --field-selector spec.nodeName=node1
    expect "it is resumed after the repair" 0 rollout resume
    expect "it finishes" 0 rollout watch
    eventually "every node is schedulable" 1 all_take_pods
}

# Scenario: The control plane recreates a deleted `kubeadm-config`, as the remedy in the status promises.
deleted_kubeadm_config() {
    kubectl -n kube-system delete configmap kubeadm-config
    within "the ConfigMap exists again" 150 kubectl -n kube-system get configmap kubeadm-config
    within "the cluster is healthy" 60 on_workstation kindling status
    expect_no_difference
}
