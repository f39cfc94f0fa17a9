# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Follows the manual with only `kindling`, `kubectl` and the power switch.

. tests/lib/manual.sh

# Scenario: Every command of the node, backup and certificate pages runs without a shell on the nodes. Needs `stacked` and WITH=bucket.
manual() {
    without_a_shell
    manual_bootstrap
    manual_inspection
    manual_credentials
    manual_upkeep
    manual_reboot
    manual_maintenance
    manual_quorum_loss
    manual_new_disks
    manual_removal
    manual_secrets
    # These need a hypervisor; the suite `deploy` runs them.
    manual_commands nodes | grep -E '^nodes\|(2\. Deploy it|Replace a node)\|' >>"$work/followed"
    eventually "every command of the three pages has been run" 1 all_commands_were_run nodes backup-and-restore certificates-and-secrets
}

NEW_NODE=$(sed -n 's/^w2 = /node4 = /p' docs/nodes.md)

without_a_shell() {
    # shellcheck disable=SC2317  # replaces the function of checks.sh
    inside() { fail "this scenario must not enter a node"; }
}

manual_bootstrap() {
    need_packages promtool:prometheus age:age
    eventually "the image has no SSH server" 1 test -e "$image/tree/usr/bin/kindling" -a ! -e "$image/tree/usr/sbin/sshd"
    # Without a host name, the kubeconfigs use the VIP. The hypervisor also gets a VM for the node that is added later.
    sed -i -e '/^host = "kubeapi/d' -e "\$a $NEW_NODE" "$work/cluster.toml"
    render
    up --prepare
    sed -i '/^node4 = /d' "$work/cluster.toml"
    render
    [[ ! -d $work/bucket ]] || serve_bucket
    power new-disk node1
    within "a node reports why its bootstrap hangs" 120 fails_with '^node1 .* running .*join: .*API server' kindling node status node1
    power new-disk "${control_planes[@]}"
    follow_manual nodes "Watch a bootstrap"
    eventually "the steps are shown as they happen" 1 section_has 'master1: \[[0-9/]+\] init' 'all 4 nodes are ready'
    workload
    within "the cluster is healthy" 120 on_workstation kindling status
}

manual_inspection() {
    follow_manual nodes "Check the cluster"
    follow_manual nodes "Check a node"
    eventually "each view has content" 1 section_has ' owner ' 'run preflight checks' 'kubelet.service +active' 'etcd-master3 +etcd +running' \
        "node1 +$(<"$image/version") +running" '"mount": "/var"' ':10250'
    follow_manual nodes "Read logs"
    eventually "each log has content" 1 section_has 'kindling\[1/' '^node1: .* kubelet\[' '^20.*Z [IWE][0-9]{4} ' 'kubeadm init'
    follow_manual nodes "Chart a bootstrap"
    eventually "the report has all VMs of the local cluster" 1 section_has '5 nodes: node4 not done'
    eventually "through the node API, it has the nodes of the cluster file" 1 prints '4 nodes, all done' \
        kindling report --credential seeds/admin.pem --out bootstrap.html

    kubectl create secret generic canary --from-literal password=canary-in-the-cluster
    kubectl create configmap canary --from-literal password=canary-in-the-cluster
    kubectl run canary --image none --env PASSWORD=canary-in-the-cluster --overrides '{"spec": {"schedulerName": "none"}}'
    follow_manual nodes "Collect a support archive"
    tar -xzf "$work/support.tar.gz" -C "$work"
    eventually "the archive has logs and objects" 1 ls "$work"/support/{nodes/master3/{config.json,logs/containers/etcd-*},kubernetes/pods.json}
    eventually "the archive has no secret" 1 has_no_secret "$work/support"
    kubectl delete pod canary
}

has_no_secret() { # DIRECTORY
    {
        printf '%s\n' canary-in-the-cluster "$(printf canary-in-the-cluster | base64)" 'PRIVATE KEY'
        sed -nE -e 's/^(value|password|secret_key|key) = "([a-z0-9]{6}\.)?(.*)"/\3/p' -e '/BEGIN.*PRIVATE/,/END/{/^.{40}/p}' "$work/secrets.toml"
    } >"$work/canaries"
    (($(wc -l <"$work/canaries") > 50)) && ! grep -rlFf "$work/canaries" "$1"
}

manual_credentials() {
    local follower admin=(--credential operators/on-call.pem)
    follow_manual team "Give a colleague access"
    eventually "an admin is added" 1 on_workstation kindling operator add on-call --role admin
    cp "$work/last" "$work/added"
    eventually "a viewer cannot reboot a node" 1 fails_with 'needs the role admin' kindling reboot --direct node1 --yes --credential operators/auditor.pem
    eventually "a viewer cannot read Secrets" 1 fails_with Forbidden kubectl --kubeconfig operators/auditor.conf get secret canary
    eventually "an admin can" 1 on_workstation kubectl --kubeconfig operators/on-call.conf get secret canary
    kubectl create rolebinding extra --clusterrole admin --user "$(grep -o 'kindling:operator:on-call:[a-z0-9]*' "$work/added")"

    on_workstation timeout 300 kindling node logs master2 --unit kindling-api --follow "${admin[@]}" >"$work/stream" 2>&1 &
    follower=$!
    eventually "a colleague takes a snapshot" 1 on_workstation kindling snapshot now --node master2 "${admin[@]}"
    eventually "the followed log shows the colleague's name" 10 grep 'on-call (credential .*take-snapshot' "$work/stream"
    eventually "an Event shows it too" 1 prints 'SnapshotTaken.*requested by on-call' kubectl --kubeconfig seeds/admin.conf describe node master2
    eventually "a viewer scrapes the metrics" 1 prints '^kindling_snapshot_copied_timestamp_seconds [1-9]' \
        curl -fsS --cert operators/auditor.pem --cacert operators/auditor.pem "https://${address[master2]}:6440/metrics"
    eventually "every collector works" 1 test "$(sed -n 's/^kindling_collector_success.* //p' "$work/printed" | sort -u)" = 1
    eventually "promtool accepts them" 1 promtool check metrics <"$work/printed"

    follow_manual team "Revoke a credential"
    eventually "the open log stream is closed" 3 grep 'has been revoked' "$work/stream"
    wait "$follower" && fail "the revoked stream reported success"
    eventually "the nodes refuse the credential" 1 fails_with 'has been revoked' kindling node status "${admin[@]}"
    eventually "Kubernetes refuses it, despite the additional binding" 3 fails_with Forbidden kubectl --kubeconfig operators/on-call.conf get secret canary
}

is_schedulable() { [[ $(kubectl get node "$1" -o 'jsonpath={.metadata.name}{.spec.unschedulable}') == "$1" ]]; }
api_certificate_of() { on_workstation kindling node certs "$1" | grep /apiserver.crt; }

manual_upkeep() {
    local before
    follow_manual nodes "Restart a service"
    eventually "the scheduler has restarted" 1 prints 'kube-scheduler +running +[1-9]' kindling node containers master2
    kubectl -n kube-system get configmap kubelet-config -o json | jq '.data.kubelet += "maxPods: 77\n"' | kubectl replace -f -
    follow_manual nodes "Change kubelet settings"
    eventually "the kubelet has the new setting" 15 prints '"maxPods":77' kubectl --kubeconfig seeds/admin.conf get --raw /api/v1/nodes/node1/proxy/configz

    before=$(api_certificate_of master3)
    follow_manual certificates-and-secrets Certificates
    eventually "the certificate is new" 1 test "$(api_certificate_of master3)" != "$before"
    follow_manual certificates-and-secrets "Recover from invalid certificates"
}

manual_reboot() {
    follow_manual nodes "Reboot a node"
    eventually "the node was drained first" 1 section_has 'draining master2' 'master2: ready'
    eventually "it has uncordoned itself" 1 is_schedulable master2
    eventually "the revocation has survived the reboot" 1 fails_with 'has been revoked' kindling node status master2 --credential operators/on-call.pem
    follow_manual backup-and-restore "Rejoin an etcd member"
}

manual_maintenance() {
    local before
    kubectl -n kube-system create poddisruptionbudget dns --selector k8s-app=kube-dns --min-available 2
    before=$(kubectl -n kube-system get pods -l k8s-app=kube-dns -o 'jsonpath={.items[0].spec.nodeName}')
    eventually "a disruption budget stops a reboot" 1 fails_with 'cannot evict kube-system/coredns' kindling reboot --direct "$before" --yes --drain-timeout 2s
    eventually "that node is uncordoned" 1 is_schedulable "$before"
    kubectl -n kube-system delete poddisruptionbudget dns

    follow_manual nodes "Shut down a node"
    within "the node is off" 120 console_has node1 'Powering off|Exiting container'
    power off node1
    power on node1
    follow_manual backup-and-restore "Check etcd"
    eventually "etcd has a leader and no alarm" 1 section_has '^master[123] +yes +yes ' "^master3 +[0-9a-f]+ +${address[master3]}" 'no alarms'
    follow_manual backup-and-restore Defragmentation
    eventually "a healthy member is not removed" 1 fails_with 'is healthy' kindling etcd remove-member master3 --yes
    within "the worker uncordons itself" 120 is_schedulable node1
}

manual_quorum_loss() {
    kubectl create configmap before-the-snapshot
    follow_manual backup-and-restore Snapshots
    follow_manual backup-and-restore "To the workstation"
    kubectl create configmap after-the-snapshot
    say "master2 and master3 are destroyed, and master1 reboots"
    power off "${control_planes[@]}"
    power on master1
    within "without the Kubernetes API, status reports the lost quorum" 180 fails_with '^master1: etcd: the member has no quorum' kindling status
    within "and the API server's last error" 180 fails_with '^master1: container kube-apiserver: .*last error: ' kindling status
    cat "$work/refused"

    LC_ALL=C sed 's/before-the-snapshot/before-the-snapshoT/' "$work/monday.db" >"$work/damaged.db"
    eventually "a damaged file is refused" 1 fails_with 'checksum is missing or wrong' kindling restore damaged.db --yes
    eventually "a downloaded directory is accepted" 1 prints 'snapshot taken at' kindling restore newest --dry-run
    eventually "an intact file needs confirmation" 1 fails_with 'add --yes' kindling restore monday.db
    follow_manual backup-and-restore Steps
    cat "$work/last"
    eventually "the cluster has the snapshot's data" 15 has_only before-the-snapshot after-the-snapshot

    follow_manual nodes "Replace a node on another platform"
    on_workstation kindling render --node master2 >/dev/null
    power new-disk master2 master3
    eventually "the replaced members become ready" 1 on_workstation kindling status --watch 10m
    all_asserted "after the loss of quorum"
}

manual_new_disks() {
    say "all control plane nodes get new disks"
    power off "${control_planes[@]}"
    follow_manual backup-and-restore "Restore on new disks" 1
    power new-disk "${control_planes[@]}"
    within "the nodes have booted" 120 on_workstation kindling node disk
    follow_manual backup-and-restore "Restore on new disks" 2
    cat "$work/last"
    eventually "the other members were fenced and have rejoined" 1 section_has 'master2: fenced' 'master3: joined etcd as a new member'
    eventually "the cluster has the snapshot's data" 15 has_only before-the-snapshot after-the-snapshot
    all_asserted "after the restore on new disks"
}

manual_removal() {
    echo "$NEW_NODE" >>"$work/cluster.toml"
    follow_manual nodes "Add a node on another platform"
    power new-disk node4
    eventually "a running node is not taken for dead" 1 fails_with 'the node is running' kindling node remove master3 --gone --yes
    power off master3
    eventually "a reboot that would break quorum is refused" 1 fails_with 'would lose quorum' kindling reboot --direct master2 --yes
    within "the new worker is ready" 300 on_workstation kindling node status node4
    follow_manual nodes "Remove a node"
    within "the dead node is no longer Ready" 120 node_ready_is master3 Unknown
    follow_manual nodes "Remove a dead node"
    eventually "a control plane node is reset" 1 on_workstation kindling node reset master2 --yes
    control_planes=(master1) members=(master1) nodes=(master1 node1)
    eventually "the three Nodes are gone" 15 nodes_ready
    eventually "their etcd members are gone" 5 members_are_right
}

manual_secrets() {
    local heading
    for heading in "Enable the node API on an existing cluster" "The bootstrap token" "Encrypt the secrets" "Rotate the secrets" \
        "Recover a lost secrets.toml"; do
        follow_manual certificates-and-secrets "$heading"
    done
    mv "$work/secrets.toml" "$work/own.toml"
    mv "$work/encrypted/secrets.toml.age" "$work/"
    follow_manual certificates-and-secrets "Edit an encrypted file"
    mv "$work/secrets.toml.age" "$work/encrypted/"
    mv "$work/own.toml" "$work/secrets.toml"
    eventually "the file that age has encrypted opens" 1 on_workstation env --chdir encrypted kindling render --age-identity ../identity.txt
    rm "$work/seeds/admin.pem"
    render
    eventually "the recovered secrets still give access to the nodes" 1 on_workstation kindling node disk master1 node1
}
