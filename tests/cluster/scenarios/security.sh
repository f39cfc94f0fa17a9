# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Tests the hardened profile by its effects.

. tests/lib/apply.sh

# Scenario: Each part of the hardened profile has its effect.
hardened() {
    local pod=(--image kindling.test/tools:1 --image-pull-policy Never) port
    local tls=(timeout 10 openssl s_client -tls1_2 -CAfile ca.crt -verify_return_error -verify_ip "${address[master1]}" -host "${address[master1]}")
    kubectl create secret generic audited --from-literal password=canary-at-rest
    eventually "etcd holds every Secret only encrypted" 1 secrets_are_stored_with "$(newest_key)"
    on_workstation kindling node logs --role control-plane --audit --lines 5000 >"$work/audit"
    eventually "the audit log shows who created the Secret" 1 grep -E '"verb":"create","user":\{"username":"[^"]+".*"name":"audited"' "$work/audit"
    eventually "but not its content" 1 test "$(grep -c -e canary-at-rest -e "$(printf canary-at-rest | base64)" "$work/audit")" = 0
    kubectl delete secret audited

    eventually "a privileged pod is rejected" 1 kubectl_says 'violates PodSecurity "baseline' run a "${pod[@]}" --privileged
    eventually "kube-system is exempt" 1 kubectl -n kube-system run a "${pod[@]}" --privileged --dry-run=server
    eventually "an ordinary pod gets a warning" 1 kubectl_says 'Warning: would violate PodSecurity "restricted' \
        run confined "${pod[@]}" --overrides '{"spec": {"nodeName": "node1", "terminationGracePeriodSeconds": 1}}' --command -- sleep 1000
    within "it runs under seccomp, and exec reaches its verified kubelet" 90 kubectl exec confined -- grep -E '^Seccomp:.2' /proc/self/status
    eventually "its cgroup has the PID limit" 1 pod_has_pid_limit confined 4096
    kubectl delete pod confined --wait=false
    eventually "the API server has no profiler" 1 kubectl_says NotFound get --raw /debug/pprof/
    kubectl get configmap kube-root-ca.crt -o 'jsonpath={.data.ca\.crt}' >"$work/ca.crt"
    for port in 6443 10250; do
        eventually "port $port has a certificate of the cluster's CA" 1 on_workstation "${tls[@]}" -port "$port" -cipher ECDHE+AESGCM
        eventually "port $port rejects CBC cipher suites" 1 fails_with 'handshake failure' "${tls[@]}" -port "$port" -cipher ECDHE+AES+SHA
    done
    within "the bootstrap token is deleted" 60 has_no_token
    mismatching_requests_stay_pending
}

has_no_token() { kubectl_says '^No resources found' -n kube-system get secrets --field-selector type=bootstrap.kubernetes.io/token; }
newest_key() { grep -m1 -oE 'key-[0-9a-f]{8}$' "$work/secrets.toml"; }

pod_has_pid_limit() { # POD LIMIT
    local uid
    uid=$(kubectl get pod "$1" -o 'jsonpath={.metadata.uid}')
    [[ $(find /sys/fs/cgroup -path "*pod${uid//-/_}.slice/pids.max" -exec cat {} + 2>/dev/null) == "$2" ]]
}

# Reads the stored values from etcd. KEY is a key's name, or `plaintext`.
secrets_are_stored_with() { # KEY
    ask_etcd "${members[0]}" /v3/kv/range -d "{\"key\": \"$(printf /registry/secrets/ | base64)\", \"range_end\": \"$(printf /registry/secrets0 | base64)\"}" |
        jq -e --arg key "$1" '[.kvs[].value[:44] | @base64d | if startswith("k8s:enc:secretbox:v1:") then .[21:] else "plaintext" end] | unique | debug == [$key]'
}

request_certificate() { # NAME ALTERNATIVE-NAMES
    local request
    request=$(openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$work/request.key" \
        -subj /O=system:nodes/CN=system:node:node1 -addext "subjectAltName=$2" 2>/dev/null | base64 -w0)
    kubectl --as system:node:node1 --as-group system:nodes --as-group system:authenticated create -f - <<END
{apiVersion: certificates.k8s.io/v1, kind: CertificateSigningRequest, metadata: {name: $1},
 spec: {signerName: kubernetes.io/kubelet-serving, usages: [digital signature, server auth], request: "$request"}}
END
}

mismatching_requests_stay_pending() {
    local own=DNS:node1,IP:${address[node1]}${address6[node1]:+,IP:${address6[node1]}}
    request_certificate with-vip "$own,IP:$vip"
    request_certificate other-name "DNS:master1,IP:${address[node1]}"
    request_certificate exact "$own"
    within "a request with the node's own name and address is approved" 40 kubectl_says Approved,Issued get csr exact
    eventually "the earlier requests with other names stay pending" 1 test "$(kubectl get csr with-vip other-name | grep -c Pending)" = 2
    eventually "the log has the reason" 5 prints 'not approving "with-vip".*not exactly' kindling node logs master1 --unit kindling-controller
    kubectl delete csr with-vip other-name exact
}

# Writes a Secret through each API server in turn, and reads it through all of them. Prints a line for each request.
write_secrets() {
    local number=0 writer reader
    while [[ ! -e $work/stop-writing ]]; do
        writer=${control_planes[++number % ${#control_planes[@]}]}
        if api_at "${address[$writer]}:6443" create secret generic "written-$number" --from-literal "n=$number"; then
            for reader in "${control_planes[@]}"; do api_at "${address[$reader]}:6443" get secret "written-$number" -o name || true; done
        fi
        sleep 1
    done
}
start_secret_writer() {
    rm -f "$work/stop-writing"
    write_secrets >"$work/secret-requests" 2>&1 &
    secret_writer=$!
    helpers+=("$secret_writer")
}
# ALLOWED matches the errors of an API server that restarts.
stop_secret_writer() { # [ALLOWED]
    local written
    touch "$work/stop-writing"
    wait "$secret_writer"
    written=$(grep -c ' created$' "$work/secret-requests")
    eventually "none of $(wc -l <"$work/secret-requests") requests for Secrets has failed" 1 \
        test "$written" -gt 10 -a -z "$(grep -vE "^secret/written-${1:+|$1}" "$work/secret-requests")"
    eventually "all $written Secrets are readable" 1 test "$(kubectl get secrets -o name | grep -c /written-)" -ge "$written"
}
delete_secrets() { kubectl delete --raw /api/v1/namespaces/default/secrets >/dev/null; }

RESTART_ERRORS='refused|connection reset|EOF|[Tt]ime|deadline|connection lost|GOAWAY|[Ff]orbidden|shutting down|unable to handle|leader changed'
