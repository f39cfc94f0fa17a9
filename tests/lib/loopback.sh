# shellcheck shell=bash
# Runs a QEMU test in a network namespace that has only loopback, because the nodes' addresses may exist outside. The gateway's
# ports are on that loopback interface. The namespace has a name, so that a later run can continue with what KEEP=1 left.

in_namespace() { [[ $(ip netns identify) == "$1" ]]; } # NAMESPACE

# Runs COMMAND in the namespace, and exits with its code.
continue_in_namespace() { # NAMESPACE COMMAND...
    loopback_namespace=$1
    [[ -e /run/netns/$1 ]] || ip netns add "$1"
    [[ -n ${KEEP-} ]] || trap 'ip netns delete "$loopback_namespace"' EXIT
    ip -n "$1" link set lo up
    ip netns exec "$@"
    exit
}
