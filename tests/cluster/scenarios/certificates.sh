# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# The certificate renewal scenario.

manifests() { inside "$1" sh -c 'sha256sum /etc/kubernetes/manifests/*'; }
manifests_are_kept() { [[ $(manifests "$1" | tee /dev/stderr) == "$(<"$work/$1.manifests")" ]]; }

# Scenario: All control plane nodes renew their certificates, one at a time, while a client writes.
certs() {
    local node pid writer n=0 acknowledged=0 pids=()
    for node in "${control_planes[@]}"; do
        # As if it had been issued eleven months ago, for eleven months and three weeks.
        inside "$node" sh -ec "cd /etc/kubernetes/pki
            openssl x509 -in apiserver.crt -CA ca.crt -CAkey ca.key -not_before $(date -u -d '330 days ago' +%Y%m%d%H%M%SZ) \\
                -not_after $(date -u -d '20 days' +%Y%m%d%H%M%SZ) -out apiserver.new
            mv apiserver.new apiserver.crt"
        if inside "$node" kindling certs >"$work/$node.certs" 2>&1; then
            fail "kindling certs on $node finds nothing that ends soon"
        fi
        eventually "$node: a dry run lists the certificate" 1 inside "$node" sh -c 'kindling certs renew --dry-run | grep "would renew .*/apiserver.crt"'
        grep -q 'apiserver.crt' "$work/$node.certs" || fail "kindling certs on $node does not name it: $(<"$work/$node.certs")"
    done
    for node in "${control_planes[@]}"; do
        manifests "$node" >"$work/$node.manifests"
    done
    say "all control planes renew"
    # The writer is the one in the background: after thousands of its own children a shell has forgotten how these ended.
    (
        trap 'echo "$acknowledged of $n" >"$work/written"; exit' TERM
        while kill -0 $$ 2>/dev/null; do
            n=$((n + 1))
            ! api_at "$vip:$port" create configmap "renewal-$n" >/dev/null 2>&1 || acknowledged=$((acknowledged + 1))
        done
    ) &
    writer=$!
    for node in "${control_planes[@]}"; do
        inside "$node" kindling certs renew >"$work/$node.renewal" 2>&1 &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do
        wait "$pid" || fail "a renewal, exit code $?"$'\n'"$(cat "$work"/*.renewal)"
    done
    kill "$writer"
    wait "$writer" || true
    say "$(<"$work/written") writes were acknowledged meanwhile"
    read -r acknowledged _ n <"$work/written"
    eventually "the client wrote all the time" 1 test "$n" -ge 100
    eventually "one write of a hundred was lost at most" 1 test $((n - acknowledged)) -le $((n / 100 + 3))
    eventually "each control plane renewed" 1 test "$(grep -l '^renewed the certificates and' "$work"/*.renewal | wc -l)" == "${#control_planes[@]}"
    eventually "each waited for the one before it" 1 test "$(grep -l 'is renewing its certificates' "$work"/*.renewal | wc -l)" -ge 2
    for node in "${control_planes[@]}"; do
        eventually "$node: nothing ends soon" 1 inside "$node" kindling certs
        # shellcheck disable=SC2016
        eventually "$node: its API server shows the new certificate" 1 inside "$node" sh -c \
            'openssl s_client -connect localhost:6443 </dev/null 2>/dev/null | openssl x509 -noout -checkend $((300 * 24 * 3600))'
        eventually "$node: the manifests are kubeadm's to the letter" 1 manifests_are_kept "$node"
        eventually "$node: nothing is due any more" 1 inside "$node" sh -c 'kindling certs renew | grep -q "no certificates are due"'
    done
    all_asserted "after all control planes renewed their certificates"
    eventually "kindling status --cluster finds nothing wrong" 60 status_is_well
}
