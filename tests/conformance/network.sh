# shellcheck shell=bash
# shellcheck disable=SC2154  # set by `run` and by tests/lib/cluster.sh
# Access to the nodes' network, for the suite and the registry. Sourced by `run`.
# With either driver that network is isolated: the nodes reach neither the host nor the internet.

# The gateway in cluster.toml.
gateway=10.0.0.2
# The command prefix that runs a command in a network namespace that has the gateway's address.
on_gateway=()

join_network() {
    if [[ $driver == qemu ]]; then
        replace_qemu_gateway
    else
        # `kindling up` names the bridge's namespace after the state directory.
        on_gateway=(nsenter "--net=/run/netns/kindling-$(printf %s "$(realpath "$work/state")" | sha256sum | cut -c1-6)")
    fi
}

# The gateway of `kindling up` only forwards one port to the API. A TAP device replaces it on the switch's host port.
replace_qemu_gateway() {
    local environment
    # `kindling up` marks each of its processes with this variable.
    while read -r environment; do
        kill "${environment//[^0-9]/}"
    done < <(grep -lszxF "KINDLING_MACHINE=$(realpath "$work/state"):forwarder" /proc/[0-9]*/environ)
    unshare --net qemu-system-x86_64 -no-user-config -nodefaults -machine none -display none \
        -netdev tap,id=tap,ifname=gateway,script=no,downscript=no \
        -netdev "stream,id=switch,server=off,addr.type=unix,addr.path=$work/state/switch/host.sock" \
        -netdev hubport,id=a,hubid=0,netdev=tap -netdev hubport,id=b,hubid=0,netdev=switch 2>"$work/gateway.log" &
    helpers+=($!)
    on_gateway=(nsenter "--net=/proc/$!/ns/net")
    within "the gateway's TAP device exists" 30 has_own_tap_device $!
    "${on_gateway[@]}" ip address add "$gateway/24" dev gateway
    "${on_gateway[@]}" ip link set gateway up
    "${on_gateway[@]}" ip link set lo up
    # With forwarding on, the gateway rejects packets for the internet instead of dropping them, as with the other driver.
    "${on_gateway[@]}" sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
}

# Until `unshare` has done its work, the process is still in the host's namespace.
has_own_tap_device() { [[ ! /proc/$1/ns/net -ef /proc/$$/ns/net ]] && "${on_gateway[@]}" ip link show gateway; }
