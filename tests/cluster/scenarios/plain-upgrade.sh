# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# The baseline of `make bench WHAT=upgrade`: the steps of Kubernetes's manual for kubeadm upgrades, without Kindling.
# https://kubernetes.io/docs/tasks/administer-cluster/kubeadm/kubeadm-upgrade/

# Does what installing the new packages and pulling the new images would do. The root file system is read-only, so the new
# binaries are mounted over the old ones.
install_next_version() { # NODE
    local directory=/var/lib/next
    mkdir -p "$work/state/nodes/$1$directory"
    cp "$NEXT_BIN"/kube{adm,let} "$NEXT_BIN"/../images/{kube-*,etcd-*,coredns-*,pause-*}.tar "$work/state/nodes/$1$directory/"
    # shellcheck disable=SC2016  # expanded on the node
    inside "$1" sh -ec 'cd "$0"
        [ -e /etc/kubernetes/manifests/kube-apiserver.yaml ] || rm kube-apiserver* kube-controller* kube-scheduler* etcd-*
        for archive in *.tar; do ctr --namespace k8s.io images import "$archive"; rm "$archive"; done
        # Pin the images, because the kubelet deletes unused images if the disk of the host is nearly full.
        for image in $(ctr --namespace k8s.io images list --quiet); do
            ctr --namespace k8s.io images label "$image" io.cri-containerd.pinned=pinned >/dev/null
        done
        mount --bind kubeadm /usr/bin/kubeadm' "$directory"
}
kubelet_is() { [[ $(kubectl get node "$1" -o 'jsonpath={.status.nodeInfo.kubeletVersion}') == "$2" ]] && node_ready_is "$1" True; }

# Scenario: The cluster is upgraded by kubeadm and `kubectl drain` alone, under the clients of `serving_upgrade`. Needs two workers.
plain_upgrade() {
    local node started target subcommand
    target=$(<"$NEXT_BIN/../VERSION")
    subcommand=(apply --yes "$target")
    kubectl apply -f tests/lib/service.yaml
    eventually "the Service has its two pods" 10 kubectl rollout status deployment/shop --timeout=15s
    start_clients 30080
    started=$SECONDS
    # kubeadm's health check runs the new pause image on any node, and the nodes have no registry.
    for node in "${nodes[@]}"; do install_next_version "$node"; done
    for node in "${nodes[@]}"; do
        eventually "kubeadm upgrades $node" 3 inside "$node" kubeadm upgrade "${subcommand[@]}" --ignore-preflight-errors=SystemVerification,Swap
        subcommand=(node)
        eventually "$node is drained" 10 kubectl drain "$node" --ignore-daemonsets --delete-emptydir-data
        inside "$node" sh -ec 'mount --bind /var/lib/next/kubelet /usr/bin/kubelet; systemctl restart kubelet'
        within "$node is Ready with the new kubelet" 300 kubelet_is "$node" "$target"
        eventually "$node is uncordoned" 10 kubectl uncordon "$node"
        printf '[%5d s] %s: upgraded\n' $((SECONDS - started)) "$node" | tee -a "$work/upgrade"
    done
    kill "$client"
    wait "$client" || fail "the API client failed"
    cat "$work/requests.json"
}
