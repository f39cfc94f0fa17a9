# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# A restore under difficult conditions, on the topology `grown-own-encryption`.

ENCRYPTION_CONFIG=/etc/kubernetes/pki/encryption.yaml

# Gives a node an encryption configuration with one key. An operator would add this file to the image.
install_encryption_key() { # NODE KEY_NAME
    local file=$work/state/nodes/$1/upper$ENCRYPTION_CONFIG
    mkdir -p "${file%/*}"
    jq -n --arg name "$2" --arg secret "$(printf %32s "$2" | base64)" '{apiVersion: "apiserver.config.k8s.io/v1", kind: "EncryptionConfiguration",
        resources: [{resources: ["secrets"], providers: [{aescbc: {keys: [{name: $name, secret: $secret}]}}]}]}' >"$file"
}

etcd_status() { ask_etcd "$1" /v3/maintenance/status -d '{}'; }
etcd_leader() {
    local member
    for member in "${members[@]}"; do
        etcd_status "$member" | jq -r --arg name "$member" 'select(.leader == .header.member_id) | $name'
    done
}
has_no_alarm() { etcd_status "$1" | jq -e '.errors == null'; }
etcd_is_smaller_than() { # MIB
    local member
    for member in "${members[@]}"; do
        etcd_status "$member" | jq -e "(.dbSize | tonumber) < $1 * 1048576" || return 1
    done
}
etcd_has_unused_space() { etcd_status "$1" | jq -e '(.dbSize | tonumber) - (.dbSizeInUse | tonumber) > 70 * 1048576'; }

# Overwrites one key until etcd's database has grown by MIB, or etcd refuses the write.
fill_etcd() { # MIB
    local n
    head -c 1048576 /dev/urandom | base64 -w 0 | jq -Rc '{key: "anVuaw==", value: .}' >"$work/junk"
    for ((n = 0; n < $1; n++)); do
        ask_etcd master1 /v3/kv/put --max-time 60 -d "@$work/junk" >"$work/put" || break
    done
}
secret_is_readable() { [[ $(kubectl get secret before -o 'jsonpath={.data.word}' | base64 -d) == kept ]]; }
uses_its_pod_cidr() { # NODE
    local cidr
    cidr=$(kubectl get node "$1" -o 'jsonpath={.spec.podCIDR}') && inside "$1" ip route show "$cidr" | grep cni0
}

# Scenario: A grown cluster is restored from a snapshot that has a NOSPACE alarm, an old encryption key and other pod CIDRs.
disaster() {
    local snapshot node cidr
    up --prepare
    for node in master1 master2 master3; do install_encryption_key "$node" old; done
    bring_up
    all_asserted "with one control plane node"
    kubectl create secret generic before --from-literal word=kept

    fill_etcd 200
    eventually "etcd has exceeded its quota" 1 grep NOSPACE <(etcd_status master1)
    inside master1 kindling snapshot now
    snapshot=$(snapshots_of master1 | tail -n 1)
    inside master1 systemctl start kindling-snapshot
    eventually "the hourly unit clears the alarm" 1 has_no_alarm master1
    eventually "it has shrunk the database" 1 etcd_is_smaller_than 30

    say "the cluster grows: $spare"
    for node in $spare; do
        render_for "$node" on_the_bridge
        attach_seed "$node"
        power on "$node"
        within "$node joins" 400 node_ready_is "$node" True
    done
    control_planes=(master1 master2 master3) members=(master1 master2 master3)
    nodes=("${control_planes[@]}" node1 node2)
    within "a pod runs on the new worker" 120 uses_its_pod_cidr node2
    cidr=$(kubectl get node node2 -o 'jsonpath={.spec.podCIDR}')

    fill_etcd 80
    ask_etcd master1 /v3/kv/compaction --max-time 120 -d "$(jq -c '{revision: .header.revision, physical: true}' "$work/put")"
    for node in "${members[@]}"; do eventually "$node has compacted its database" 15 etcd_has_unused_space "$node"; done
    inside "$(etcd_leader)" systemctl start kindling-snapshot
    eventually "the leader's node defragments all members" 1 etcd_is_smaller_than 30

    if inside master1 kindling restore --dry-run "$snapshot" 2>"$work/refused"; then fail "the restore would split the cluster"; fi
    eventually "the members that joined later block the restore" 1 grep "running on ${address[master2]}, ${address[master3]}" "$work/refused"
    within "the new worker has checked for a restore" 120 test -s "$work/state/nodes/node2/var/lib/kindling/restore-seen"
    power off master1 master2 master3
    install_encryption_key master1 new
    power on master1
    cp "$work/state/nodes/master1$snapshot/etcd.db" "$work/state/nodes/master1/var/lib/bare.db"
    within "the node boots" 60 inside master1 systemctl is-active containerd
    if inside master1 kindling restore --dry-run /var/lib/bare.db 2>"$work/refused"; then fail "a snapshot without its key is accepted"; fi
    eventually "a snapshot without its key is refused" 1 grep 'does not have: aescbc/old' "$work/refused"

    inside master1 kindling restore --yes "$snapshot"
    control_planes=(master1) members=(master1) nodes=(master1 node1 node2)
    eventually "etcd has no alarm" 1 has_no_alarm master1
    eventually "the old key is gone again" 1 output_lacks old inside master1 cat "$ENCRYPTION_CONFIG"
    inside master1 pkill -KILL kube-apiserver
    within "an API server with only the new key reads the restored Secret" 180 secret_is_readable
    within "the late worker has rebooted into its new pod CIDR" 400 uses_its_pod_cidr node2
    eventually "that CIDR differs from $cidr" 1 test "$(kubectl get node node2 -o 'jsonpath={.spec.podCIDR}')" != "$cidr"
    eventually "a test pod runs on each node" 60 workload_runs "${nodes[@]}"
    within "a Service name resolves to a pod on another node" 180 names_lead_elsewhere "${nodes[@]}"
}
