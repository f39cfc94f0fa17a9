# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Scenarios for RUNTIME=docker.

# Scenario: Docker runs a preloaded image as the user in its configuration, and cri-dockerd has its settings.
docker_settings() {
    local node
    node=$(kubectl -n kube-system get pods -l k8s-app=kube-dns -o 'jsonpath={.items[0].spec.nodeName}')
    eventually "CoreDNS does not run as root" 5 runs_unprivileged "$node" coredns
    eventually "cri-dockerd allows a slow pull" 1 inside "$node" pgrep --full 'cri-dockerd .*--image-pull-progress-deadline=15m'
}
runs_unprivileged() { # NODE PROGRAM
    local users
    users=$(inside "$1" ps -o uid= -C "$2") || return 1
    echo "$users"
    ! grep -qw 0 <<<"$users"
}

# Scenario: After an upgrade, the next one frees the container images of the version before, which Docker does not list.
docker_frees_images() {
    next_update_unpins
    eventually "only the running version's API server image remains" 1 has_images_of master1 "$version"
}
has_images_of() { [[ $(inside "$1" ctr --namespace k8s.io images ls --quiet | tee /dev/stderr | sed -n 's,.*/kube-apiserver:,,p') == "$2" ]]; } # NODE VERSION
