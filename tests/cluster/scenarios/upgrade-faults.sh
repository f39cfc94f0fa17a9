# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Scenarios that upgrade or roll back a cluster that is broken or was changed by hand. tests/cluster/upgrade runs them.

flannel_config() { kubectl -n kube-flannel get configmap kube-flannel-cfg -o 'jsonpath={.data.net-conf\.json}'; }
set_flannel_config() { # JSON
    kubectl -n kube-flannel patch configmap kube-flannel-cfg --type merge --patch "$(jq -nc --arg text "$1" '{data: {"net-conf.json": $text}}')"
}
node_is() { upgrade_status ".node_states.$1.state == \"$2\""; } # NODE STATE
status_mentions() { upgrade_status ".message | test(\"$1\")"; } # PATTERN
node_ready_is() { kubectl wait "node/$1" "--for=condition=Ready=$2" --timeout=1s; } # NODE STATUS
node_changes_are_rejected() { ! kubectl label node node1 --dry-run=server example.test/any=1; }
scheduler_has_flag() { [[ $(kubectl -n kube-system get pod kube-scheduler-master1 -o yaml) == *"$1"* ]]; }
upgrade_agent_runs() { (($(inside "$1" systemctl show --property MainPID --value kindling-upgrade.service) > 0)); } # NODE
runs_image() { inside "$1" grep "$2" /usr/lib/os-release; } # NODE VERSION

# flannel reads its configuration only when it starts, so the fault appears at each node's next boot.
# Scenario: The pod network crashes after a reboot. The first node is reverted and the upgrade stops. Needs `single`.
harmed_node() {
    local config
    config=$(flannel_config)
    kubectl apply -f tests/lib/crashing.yaml
    eventually "a broken DaemonSet has its pods" 15 kubectl wait daemonset/crashing "--for=jsonpath={.status.currentNumberScheduled}=${#nodes[@]}" --timeout=2s
    set_flannel_config x
    ends_with 1 '^stopped: master1: unhealthy .*DaemonSet kube-flannel/kube-flannel-ds is not ready' "$UPDATE_FROM" --yes --health-timeout 1m
    eventually "the plan reported the DaemonSet that was already broken" 1 grep 'warning: DaemonSet default/crashing is already unhealthy' "$work/said"
    is_reverted_until_repair "$config"
}

# Scenario: After `harmed_node`, flannel is ready after the reboot, but uses another port. Only the probe pod can find this fault.
isolated_node() {
    local config
    config=$(flannel_config)
    set_flannel_config "$(jq '.Backend.Port = 8473' <<<"$config")"
    ends_with 1 '^stopped: master1: unhealthy .* with the new image: a new pod has not reached cluster DNS' resume "$UPDATE_FROM"
    # flanneld keeps an existing device unless its configuration names a different port.
    within "flannel has created its device again" 120 inside master1 ip link show flannel.1
    inside master1 ip link delete flannel.1
    is_reverted_until_repair "$config"
}

is_reverted_until_repair() { # FLANNEL-CONFIG
    eventually "the status has the reason" 1 upgrade_status '.reason == "health-check-failed" and .node_states.master1.state == "reverted"'
    eventually "every node runs the previous image" 1 images_are "$(<"$image/version")"
    eventually "only the harmed node is cordoned" 1 test "$(cordoned)" = master1
    set_flannel_config "$1"
    kubectl -n kube-flannel delete pod --field-selector spec.nodeName=master1
    within "flannel runs again" 120 kubectl -n kube-flannel rollout status daemonset/kube-flannel-ds --timeout=10s
}

# Scenario: After `harmed_node`, the upgrade is resumed, and an upgraded worker that fails holds it. Needs two workers.
failed_worker() {
    local watcher
    inside node2 systemctl stop kindling-upgrade.timer kindling-upgrade.service
    beside=yes upgrade_command resume "$UPDATE_FROM" >"$work/upgrade" &
    watcher=$!
    within "the command wakes a worker whose timer is stopped" 60 upgrade_agent_runs node2
    inside node2 systemctl start kindling-upgrade.timer
    within "the first worker reboots" 900 grep -qE 'node1: (rebooting|retrying|running the new)' "$work/upgrade"
    upgrade_command pause
    within "the first worker is upgraded" 300 node_is node1 upgraded
    inside node1 systemctl stop kubelet
    within "that worker is no longer Ready" 120 node_ready_is node1 Unknown
    upgrade_command resume
    within "the upgrade waits for that worker" 60 status_mentions 'node1 runs the new image and is not Ready'
    eventually "the second worker has not started" 1 node_is node2 staged
    inside node1 systemctl start kubelet
    wait "$watcher" || fail "the upgrade exited with $?"$'\n'"$(tail -n 20 "$work/upgrade")"
    cat "$work/upgrade"
    eventually "every node runs the new image, despite the broken DaemonSet" 1 images_are "$(<"$UPDATE_FROM/../version")"
    eventually "no node is cordoned" 1 all_take_pods
    eventually "no probe pod is left" 1 output_lacks . kubectl -n kube-system get pods -l kindling/probe -o name
    eventually "the coordinator has recorded flannel's manifest" 1 kubectl -n kube-system get configmap kindling-addons
}

# Scenario: After an upgrade, a rollback continues without a dead worker and a worker that lacks the previous image. Needs two workers.
partial_rollback() {
    local previous
    previous=$(<"$image/version")
    power off node1
    rm "$work/state/nodes/node2/boot/EFI/Linux/kindling_$previous.efi"
    ends_with 0 '^done; not rolled back: node1 (the node is not responding), node2 (image .* is not in the inactive slot' rollback --yes
    eventually "the control plane node runs the previous image" 1 runs_image master1 "$previous"
    eventually "no node is cordoned" 1 all_take_pods
}

# Scenario: A webhook rejects all Node changes during a drain. The status shows the cause, and an abort finishes. Needs `single`.
rejected_writes() {
    local watcher
    kubectl run protected --image kindling.test/tools:1 --image-pull-policy Never \
        --overrides '{"spec": {"nodeName": "master1", "terminationGracePeriodSeconds": 1}}' --command -- sleep 9999
    kubectl create poddisruptionbudget protected --selector run=protected --min-available 1
    beside=yes upgrade_command "$UPDATE_FROM" --yes >"$work/upgrade" &
    watcher=$!
    within "a budget blocks the first drain" 600 status_mentions 'cannot evict default/protected'
    kubectl apply -f tests/lib/unreachable-webhook.yaml
    eventually "the webhook is active" 10 node_changes_are_rejected
    upgrade_command abort
    within "the status reports the webhook" 60 status_mentions nodes.kindling.test
    wait "$watcher" || fail "the abort exited with $?"$'\n'"$(tail -n 20 "$work/upgrade")"
    eventually "the abort finished, and says which node to uncordon" 1 grep '^aborted; .*kubectl uncordon master1' "$work/upgrade"
    kubectl delete -f tests/lib/unreachable-webhook.yaml
    kubectl delete pdb/protected pod/protected
    eventually "the node can be uncordoned" 10 kubectl uncordon master1
}

# Scenario: The upgraded API server and etcd member crash and their node reboots. A rollback repairs them. Needs three control plane nodes.
crashed_rollback() {
    local watcher sick runs etcd_stays
    beside=yes upgrade_command "$UPDATE_FROM" --yes &>"$work/upgrade" &
    watcher=$!
    pause_after_first_control_plane
    sick=$(upgrade_status '.node_states | to_entries[] | select(.value.state == "waiting-for-kubeadm").key' | tail -n 1 | tr -d '"')
    inside "$sick" sed -i -E 's/^    - (kube-apiserver|etcd)$/&\n    - --bogus/' /etc/kubernetes/manifests/{kube-apiserver,etcd}.yaml
    runs=$(agent_runs "$sick")
    power off "$sick"
    power on "$sick"
    within "$sick reboots, and its agent waits for its API server" 120 agent_ran_since "$sick" "$runs"
    within "$sick is not Ready" 120 node_ready_is "$sick" Unknown
    ends_with 0 '^done$' rollback --yes
    watcher_reports_replacement "$watcher"
    eventually "$sick is reported as rolled back" 1 grep -q "$sick: rolled back$" "$work/said"
    eventually "$sick was rolled back first" 1 test "$(grep -m 1 -o '[a-z0-9]*: rolling back' "$work/said")" = "$sick: rolling back"
    eventually "each API server runs $version" 30 api_servers_are "$version"
    eventually "kubeadm's configuration has that version" 1 kubeadm_keeps "$version"
    eventually "the kubelet's settings specify the runtime's socket" 1 inside "$sick" grep -i 'runtime-\?endpoint.*unix:' /var/lib/kubelet/{config.yaml,kubeadm-flags.env}
    expect_patched_etcd
    all_asserted "after the rollback of a crashed control plane node"
}

# Scenario: An upgrade keeps the settings of CoreDNS and kube-proxy, and its plan lists the edits that it undoes. Needs `single`.
manual_edits() {
    local plan=$work/plan setting
    upgrade_command "$UPDATE_FROM" --dry-run --json >"$plan"
    eventually "an unchanged cluster has no warnings" 1 jq -e '.warnings == []' "$plan"
    kubectl -n kube-system set resources deployment/coredns --limits memory=333Mi
    kubectl -n kube-system patch daemonset kube-proxy --patch '{"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/arch": "'"$(dpkg --print-architecture)"'"}}}}}'
    kubectl -n kube-system set env daemonset/kube-proxy BY_HAND=1
    kubectl -n kube-system get configmap coredns kube-proxy -o yaml |
        sed -e 's/^\( *\)loadbalance$/&\n\1template ANY AAAA example.test {\n\1   rcode NOERROR\n\1}/' -e 's/strictARP: false/strictARP: true/' | kubectl replace -f -
    inside master1 sed -i 's/--bind-address=127.0.0.1/--bind-address=0.0.0.0/; s/cpu: 100m/cpu: 110m/' /etc/kubernetes/manifests/kube-scheduler.yaml
    within "the scheduler runs with the edited flag" 120 scheduler_has_flag --bind-address=0.0.0.0
    within "kube-proxy runs with its edits" 120 kubectl -n kube-system rollout status daemonset/kube-proxy --timeout=10s
    upgrade_command "$UPDATE_FROM" --dry-run --json >"$plan"
    eventually "the plan has a warning for each edit that is at risk" 1 jq -e '[.warning_details[] | .reason + " " + .message] | length == 4
        and (.[0] | test("^custom-corefile .*: template;")) and (.[1] | test("^addon-edit-lost .*kube-proxy: env$"))
        and (.[2] | test("^manifest-edit-lost .*kube-scheduler-master1.*: --bind-address[.]"))
        and (.[3] | test("^manifest-edit-lost .*kube-scheduler-master1.*: resources[.]"))' "$plan"
    every=500ms upgrade_under_clients
    eventually "kube-proxy is upgraded" 1 has_own_version
    kubectl -n kube-system get deployment/coredns daemonset/kube-proxy configmap/coredns configmap/kube-proxy -o yaml >"$work/addons"
    for setting in 'memory: 333Mi' kubernetes.io/arch 'template ANY AAAA' 'strictARP: true'; do
        eventually "the upgrade kept $setting" 1 grep -q "$setting" "$work/addons"
    done
}

flannel_is_outdated() { kubectl -n kube-flannel get daemonset kube-flannel-ds -o json | jq -e ".metadata.labels | has(\"outdated\") == $1"; }

# Scenario: flannel is made to look as if an earlier image had applied another manifest. Run it before an upgrade.
outdated_flannel() {
    kubectl -n kube-flannel get daemonset kube-flannel-ds -o json |
        jq 'del(.status) | .metadata |= {name, namespace, labels: (.labels + {outdated: "yes"})}' >"$work/flannel.json"
    # Released agents created the DaemonSet with a client-side apply.
    kubectl delete --cascade=orphan -f "$work/flannel.json"
    kubectl apply -f "$work/flannel.json"
    kubectl -n kube-system create configmap kindling-addons --from-literal flannel=earlier-digest
    eventually "flannel differs from the image's manifest" 1 flannel_is_outdated true
}

# Scenario: After `outdated_flannel` and an upgrade, the coordinator has applied the image's manifest.
updated_flannel() {
    eventually "flannel matches the image's manifest" 1 flannel_is_outdated false
}

# Scenario: After an image or patch upgrade, the cluster rolls back while a webhook rejects Node updates. Needs `single`.
webhook_rollback() {
    kubectl cordon node1
    kubectl apply -f tests/lib/unreachable-webhook.yaml
    eventually "the webhook is active" 10 node_changes_are_rejected
    ends_with 0 '^done; still cordoned: node1;' rollback --yes
    eventually "every node runs the previous image" 1 images_are "$(<"$image/version")"
    kubectl delete -f tests/lib/unreachable-webhook.yaml
    eventually "the node can be uncordoned" 10 kubectl uncordon node1
    version=$(<"$folder/VERSION") bin=$folder/bin
    eventually "the API server runs $version" 1 api_servers_are "$version"
    eventually "kube-proxy and kubeadm's configuration have that version" 1 has_own_version
    within "kube-proxy runs on every node" 120 kubectl -n kube-system rollout status daemonset/kube-proxy --timeout=10s
}

# Scenario: A one-node cluster bootstraps, rolls back automatically, and is upgraded after a resume. Needs `demo-single`.
only_node_fails() {
    alone=yes
    up --timeout 600
    inside cp1 sh -ec "$(failing_kubelet)"
    ends_with 1 'stopped: cp1: this node did not become Ready in three boots' "$UPDATE_FROM" --yes
    eventually "the command explained the API outage" 1 grep 'waiting up to 15 minutes for the Kubernetes API' "$work/said"
    eventually "the node is not cordoned" 1 all_take_pods
    expect_pods_and_dns
    ends_with 0 '^done' resume "$UPDATE_FROM"
    eventually "the node was drained again" 1 grep 'cp1: draining' "$work/said"
    eventually "it runs the new image" 1 images_are "$(<"$UPDATE_FROM/../version")"
    expect_pods_and_dns
}
