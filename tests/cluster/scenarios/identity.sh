# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Rotates the cluster's keys, as docs/key-rotation.md describes.

# Keeps a copy of each kind of credential in $work/previous.
save_credentials() {
    local pki=$work/state/nodes/${control_planes[0]}/upper/etc/kubernetes/pki
    rm -rf "$work/previous"
    mkdir -m 700 "$work/previous"
    cp "$work"/{secrets.toml,seeds/admin.conf,seeds/admin.pem} "$pki"/apiserver-etcd-client.{crt,key} "$work/previous"
    kubectl create token default --duration 2h >"$work/previous/token"
    kubectl apply -f - <<END
{apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token, metadata: {name: robot, annotations: {kubernetes.io/service-account.name: default}}}
END
    within "the token Secret has its token" 30 stored_token previous/stored-token
    eventually "each saved credential is accepted" 5 credentials_are accepted
}
stored_token() { kubectl get secret robot -o 'jsonpath={.data.token}' | base64 -d >"$work/$1" && [[ -s $work/$1 ]]; } # FILE

# The servers are not verified here, so a refusal is the server's.
token_status() { # FILE ADDRESS
    on_workstation curl -sk -o /dev/null -w '%{http_code}' -H @<(echo "Authorization: Bearer $(<"$work/$1")") "https://$2:6443/api"
}
kubeconfig_status() { # ADDRESS
    on_workstation curl -sk -o /dev/null -w '%{http_code}' --cert previous/admin.crt "https://$1:6443/api"
}
serves() { on_workstation curl -sfk -o /dev/null --max-time 5 "$@" && echo 200 || echo "curl:$?"; }

# Tries each credential at each server that has accepted it.
credentials_are() { # accepted|refused
    local node pattern='^200$'
    # curl fails with 35, 55 or 56 if the server ends the TLS handshake.
    [[ $1 == accepted ]] || pattern='^(401|curl:(35|55|56))$'
    sed -nE 's/.*client-(certificate|key)-data: //p' "$work/previous/admin.conf" | while read -r data; do base64 -d <<<"$data"; done >"$work/previous/admin.crt"
    {
        for node in "${control_planes[@]}"; do
            echo "$(kubeconfig_status "${address[$node]}") admin.conf $node"
            echo "$(token_status previous/token "${address[$node]}") token $node"
            echo "$(token_status previous/stored-token "${address[$node]}") stored-token $node"
        done
        for node in "${members[@]}"; do
            echo "$(serves --cert previous/apiserver-etcd-client.crt --key previous/apiserver-etcd-client.key "https://${address[$node]}:2379/version") etcd $node"
        done
        for node in "${machines[@]}"; do
            echo "$(serves --cert previous/admin.pem "https://${address[$node]}:6440/v1/slots") admin.pem $node"
        done
    } | tee "$work/tried"
    ! cut -d ' ' -f 1 "$work/tried" | grep -vE "$pattern"
}

publishes_ca_of() { # KUBECONFIG
    local published
    published=$(kubectl -n kube-public get configmap cluster-info -o 'jsonpath={.data.kubeconfig}' | yaml_value certificate-authority-data)
    [[ -n $published && $published == "$(yaml_value certificate-authority-data <"$work/$1")" ]]
}
yaml_value() { sed -nE "s/.*$1: \"?([^\"]*).*/\1/p"; } # KEY

is_rotated() { # WHEN
    eventually "the previous admin.conf, admin.pem, tokens and etcd certificate are refused by every server" 1 credentials_are refused
    eventually "the token Secret has a new token" 15 stored_token new-token
    eventually "that token is accepted" 1 test "$(token_status new-token "${address[master1]}")" = 200
    eventually "a joining node gets only the new CA" 1 publishes_ca_of seeds/admin.conf
    all_asserted "$1"
    within "the cluster is healthy" 120 on_workstation kindling status
    expect_no_difference
}

# Scenario: All keys are rotated while a client writes. The previous credentials and the previous secrets file are refused.
rotate_identity() {
    local start
    expect "a colleague gets access" 0 operator add on-call --role admin
    expect "a snapshot is taken" 0 snapshot fetch before-rotation.db
    save_credentials
    follow_manual key-rotation Rotate 1
    output_has '^restart Deployment kube-system/coredns' 'replace the token in the Secret default/robot' 'new files for the operator on-call'
    eventually "the dry run has changed no key" 1 cmp "$work/secrets.toml" "$work/previous/secrets.toml"
    start_clients
    start=$SECONDS
    follow_manual key-rotation Rotate 2
    cat "$work/section"
    say "the rotation took $((SECONDS - start)) s"
    clients_lost_at_most "${MAX_LOST:-3}"
    is_rotated "after the rotation"
    eventually "the colleague's new kubeconfig works" 1 on_workstation kubectl --kubeconfig operators/on-call.conf get secret robot
    expect "the colleague's new credential works" 0 node status --credential operators/on-call.pem
    eventually "the previous secrets file cannot rotate the keys" 1 fails_with . kindling secrets rotate-identity --secrets previous/secrets.toml --yes
    eventually "the history lists the rotation" 1 prints rotation kindling rollout history
}

pods_trust_api_server() {
    local logs
    logs=$(kubectl -n kube-system logs -l 'k8s-app in (kube-dns, kube-proxy)' --tail -1) && ! grep 'unknown authority' <<<"$logs"
}

# Scenario: After `rotate_identity`, the snapshot from before it is restored, and a node boots with its previous seed.
restore_before_rotation() {
    expect "the snapshot is restored" 0 restore before-rotation.db --yes
    eventually "no pod has kept the previous CA" 15 pods_trust_api_server
    power off master2
    power on master2
    within "the cluster is healthy" 300 on_workstation kindling status
    eventually "the previous credentials stay refused" 5 credentials_are refused
    all_asserted "after the restore of a snapshot from before the rotation"
}

signs_with_new_keys() { grep -q '^phase sign' "$work/background" && sed '1,/^phase sign/d' "$work/background" | grep -E 'master[0-9]: applying'; }

# Scenario: A control plane node loses power while it replaces its certificates. No acknowledged write is lost.
rotate_identity_cut() {
    local rotation node
    save_credentials
    every=100ms start_clients
    on_workstation kindling secrets rotate-identity --yes >"$work/background" 2>&1 &
    rotation=$!
    within "a control plane node starts to sign with the new keys" 1200 signs_with_new_keys
    node=$(grep -oE -m 1 'master[0-9]' "$work/last")
    within "$node has written a new key" 60 has_new_ca_key "$node"
    power off "$node"
    sleep 10
    power on "$node"
    wait "$rotation" || fail "the rotation has failed: $(<"$work/background")"
    cat "$work/background"
    clients_lost_at_most 1000
    is_rotated "after a rotation with a power cut"
}
has_new_ca_key() { ! grep -qF -- "$(sed -n 3p "$work/state/nodes/$1/upper/etc/kubernetes/pki/ca.key")" "$work/previous/secrets.toml"; }
