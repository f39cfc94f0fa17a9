# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Operates a cluster through `ssh -D` and through an HTTP proxy, from a workstation that has no route to the nodes.

BASTION=192.0.2.1
SOCKS=socks5://127.0.0.1:1080

# The operator's directory is a copy without the link to the local cluster. `kindling down` removes the namespace.
at_home() { ${beside:+exec} ip netns exec "kindling-$(id)-home" env --chdir "$work/home" "$@" </dev/null; }
# Succeeds if `kindling` exits with CODE, and prints PATTERN.
remote() { # CODE PATTERN ARGUMENT...
    local code=0
    at_home timeout 2400 "$(realpath "$kindling")" "${@:3}" >"$work/section" 2>&1 || code=$?
    cat "$work/section"
    ((code == $1)) && grep -qE -- "$2" "$work/section"
}

start_bastion() {
    local keys=$PWD/$work/ssh home
    home=kindling-$(id)-home
    [[ ! -d $keys ]] || return 0
    need_packages /usr/sbin/sshd:openssh-server ssh:openssh-client
    install -d -m 0700 "$keys" "$work/home/seeds"
    install -d /run/sshd
    cp -p "$work"/{cluster,secrets}.toml "$work/home/"
    cp -p "$work"/seeds/admin.{conf,pem} "$work/home/seeds/"
    ip netns add "$home"
    on_the_bridge ip link add to-home type veth peer name to-bastion netns "$home"
    on_the_bridge sh -ec "ip address add $BASTION/30 dev to-home; ip link set to-home up"
    at_home sh -ec 'ip address add 192.0.2.2/30 dev to-bastion; ip link set to-bastion up; ip link set lo up'
    ssh-keygen -q -t ed25519 -N '' -f "$keys/host"
    ssh-keygen -q -t ed25519 -N '' -f "$keys/operator"
    echo "$BASTION $(<"$keys/host.pub")" >"$keys/known_hosts"
    beside=yes on_the_bridge /usr/sbin/sshd -D -e -f /dev/null -h "$keys/host" -o "ListenAddress $BASTION" -o 'PidFile none' -o 'StrictModes no' \
        -o "AuthorizedKeysFile $keys/operator.pub" -o 'PasswordAuthentication no' -o 'UsePAM yes' 2>"$keys/sshd.log" &
    helpers+=($!)
    within "the bastion listens" 30 at_home bash -c "</dev/tcp/$BASTION/22"
}

start_tunnel() {
    local keys=$PWD/$work/ssh
    beside=yes at_home ssh -F /dev/null -N -D 127.0.0.1:1080 -i "$keys/operator" -o "UserKnownHostsFile $keys/known_hosts" -o 'BatchMode yes' \
        "root@$BASTION" 2>>"$keys/ssh.log" &
    tunnel=$!
    helpers+=("$tunnel")
    within "ssh -D listens" 30 at_home bash -c '</dev/tcp/127.0.0.1/1080'
}
stop_tunnel() { kill "$tunnel" && { wait "$tunnel" || true; }; }

# Succeeds if the node API's failure has this REASON for each of the nodes.
fails_because() { # REASON NODE...
    remote 1 reason node status "${@:2}" --json --proxy "$SOCKS" &&
        sed -n '/^{/,/^}/p' "$work/section" | jq -e --arg reason "$1" '[.nodes[].error.reason] | unique == [$reason]'
}

# Scenario: `status` and `apply` work through `ssh -D` and an HTTP proxy. A dead or stalled proxy does not count as a dead node.
bastion() {
    local password=canary-$RANDOM
    start_bastion
    eventually "the workstation has no route to the nodes" 1 remote 1 'Network is unreachable' status
    start_tunnel
    within "status works through ssh -D" 120 remote 0 "connected through the proxy $SOCKS" status --proxy "$SOCKS"
    eventually "it has reached the API servers and the node API" 1 test -z "$(grep -E 'not directly reachable|cannot query' "$work/section")"
    work=$work/home set_node node1 'labels = { through = "bastion" }'
    KINDLING_PROXY=$SOCKS eventually "apply works through it" 1 remote 0 '^done' apply --cluster --yes
    eventually "the Node has the label" 5 node_has node1 '.metadata.labels.through == "bastion"'
    cp "$work/home/cluster.toml" "$work/"

    ip -n "kindling-$(id)-node1" address del "${address[node1]}/24" dev host0
    eventually "a node that is cut off counts as unreachable" 1 fails_because unreachable node1
    inside node1 networkctl reconfigure host0
    on_the_bridge ip link set to-home down
    eventually "behind a stalled tunnel, no node counts as unreachable" 1 fails_because no-route
    on_the_bridge ip link set to-home up
    stop_tunnel
    eventually "nor behind a dead one" 1 fails_because no-route
    eventually "the error names the proxy" 1 remote 1 "the proxy $SOCKS is not responding" status --proxy "$SOCKS"

    printf '%s\n' "Listen $BASTION" 'Port 3128' "BasicAuth operator $password" >"$work/ssh/tinyproxy.conf"
    beside=yes on_the_bridge tinyproxy -d -c "$work/ssh/tinyproxy.conf" >"$work/ssh/tinyproxy.log" 2>&1 &
    helpers+=($!)
    KINDLING_PROXY=http://operator:$password@$BASTION:3128 within "status works through an HTTP proxy" 120 remote 0 'is healthy' status
    eventually "the password is not printed" 1 test -z "$(grep "$password" "$work/section")"
    eventually "missing credentials are reported" 1 remote 1 'requires credentials' status --proxy "http://$BASTION:3128"
}

# Scenario: An update is staged from a directory through `ssh -D`, and survives a reboot. The proxy is interrupted during the upgrade.
bastion_upgrade() {
    local update watcher
    update=$(realpath "$UPDATE_FROM")
    start_bastion
    start_tunnel
    remote 0 '^done' upgrade "$update" --stage-only --yes --proxy "$SOCKS"
    output_has 'overwrites the rollback slot' "${nodes[-1]}: received the image"
    eventually "the worker has received no control plane image" 1 lacks_new_api_server "${nodes[-1]}"
    eventually "the cluster file keeps its version" 1 cmp "$work/cluster.toml" "$work/home/cluster.toml"
    eventually "a rolling reboot still works" 1 remote 0 '^done' reboot "${nodes[-1]}" --yes --proxy "$SOCKS"
    eventually "no node runs the staged image" 1 images_are "$(<"$image/version")"
    every=500ms start_clients
    : >"$work/section"
    remote 0 '^done' upgrade "$update" --yes --proxy "$SOCKS" >/dev/null &
    watcher=$!
    within "the rollout has begun" 900 grep -E '^\[ *[0-9]+ s\]' "$work/section"
    stop_tunnel
    within "the command reports the dead proxy" 60 grep "warning: the proxy $SOCKS" "$work/section"
    start_tunnel
    wait "$watcher" || fail "the upgrade through the proxy has failed"$'\n'"$(tail -n 20 "$work/section")"
    tee "$work/upgrade" <"$work/section"
    output_has "${nodes[-1]}: has already staged the image"
    eventually "no upload is left on a node" 1 test -z "$(compgen -G "$work/state/nodes/*/var/lib/kindling/uploaded-update")"
    is_upgraded
    stop_tunnel
}
