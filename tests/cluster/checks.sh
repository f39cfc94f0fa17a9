# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Observes a cluster in nspawn containers, and asserts what must hold after every scenario.

# The name that `kindling up` gives to this state folder's namespaces.
id() { printf '%s' "$(realpath "$work/state")" | sha256sum | cut -c1-6; }
# With `beside` set it is the process in the background itself, as `up` is.
on_the_bridge() { ${beside:+exec} ip netns exec "kindling-$(id)" "$@"; }
isolated() { ${beside:+exec} tests/lib/isolated "$@"; }
# A command in a machine, through its first process: number 1 in a namespace just below this one.
inside() {
    local machine=$1 pid
    shift
    while read -r pid; do
        grep -qE '^NSpid:\s+[0-9]+\s+1$' "/proc/$pid/status" 2>/dev/null || continue
        # nsenter must not be the command's parent: it stops itself forever if its child is stopped, and systemd briefly
        # stops all processes during a shutdown. Only the child of `timeout` is in the node's PID namespace.
        nsenter -t "$pid" -m -u -i -n -p --no-fork -- timeout --foreground 30m "$@"
        return
    done < <(find /sys/fs/cgroup -path "*/kindling-$(id)-$machine*" -name cgroup.procs -exec cat {} + 2>/dev/null | sort -un)
    echo "no machine $machine" >&2
    return 1
}

# The cluster's own API, past the port on loopback: the VIP, or one API server.
api_at() {
    local server=$1
    shift
    on_the_bridge "$bin/kubectl" --kubeconfig "$work/seeds/admin.conf" --request-timeout=10s \
        --server "https://$server" --tls-server-name kubernetes "$@"
}

# A node without an entry in `address` uses DHCP.
addresses_of() { echo "${address[$1]:-$(lease_of "$1")}${address6[$1]:+ ${address6[$1]}}"; } # NODE
lease_of() { awk -v node="$1" '$4 == node { print $3 }' "$work/state/dhcp.leases"; } # NODE

nodes_ready() {
    local got want
    got=$(kubectl get nodes -o jsonpath='{range .items[*]}{.metadata.name}{" "}{.status.addresses[?(@.type=="InternalIP")].address}{" "}{.status.conditions[?(@.type=="Ready")].status}{"\n"}{end}')
    want=$(for node in "${nodes[@]}"; do echo "$node $(addresses_of "$node") True"; done)
    echo "$got"
    [[ $got == "$want" ]]
}

# What is tested is what was meant to be: this Kubernetes, on this runtime.
versions_are_right() {
    local got runtime=${RUNTIME:-containerd}://
    [[ ${RUNTIME-} != crio ]] || runtime=cri-o://
    [[ ${CONTAINERD-} != v[0-9]* ]] || runtime="containerd://v\\?${CONTAINERD#v}"
    got=$(kubectl get nodes -o jsonpath='{range .items[*]}{.status.nodeInfo.kubeletVersion}{" "}{.status.nodeInfo.containerRuntimeVersion}{"\n"}{end}')
    echo "$got"
    (($(wc -l <<<"$got") == ${#nodes[@]})) && ! grep -v "^$version $runtime" <<<"$got"
}

# ask_etcd NODE PATH [OPTION...]: a member of etcd.
ask_etcd() {
    local folder=$work/state/nodes/$1/upper/etc/kubernetes/pki/etcd name=healthcheck-client
    [[ $1 != etcd* ]] || { folder=$work/state/nodes/$1/upper/etc/etcd/pki name=client; }
    on_the_bridge curl -sS --fail --max-time 5 --cacert "$folder/ca.crt" --cert "$folder/$name.crt" \
        --key "$folder/$name.key" "${@:3}" "https://${address[$1]}:2379$2"
}

# The names of etcd's members, as each member lists them.
members() {
    for node in "${members[@]}"; do
        ask_etcd "$node" /v3/cluster/member/list -d '{}' |
            python3 -c 'import json, sys; print(*sorted(m.get("name", "unstarted") for m in json.load(sys.stdin)["members"]))' ||
            echo "$node does not answer"
    done | sort -u
}

# Each member runs the version of etcd that kubeadm of this Kubernetes asks for.
etcd_is_right() {
    local got wanted
    wanted=${etcd_stays:-$("$bin/etcd" --version | sed -n 's/^etcd Version: //p')}
    got=$(for node in "${members[@]}"; do ask_etcd "$node" /version; done | grep -o '"etcdserver":"[^"]*"')
    echo "$got"
    [[ -n $wanted && $(wc -l <<<"$got") == "${#members[@]}" && $(sort -u <<<"$got") == "\"etcdserver\":\"$wanted\"" ]]
}

# Etcd's members are those that should be and no others; each control plane has its label.
members_are_right() {
    local got
    got=$(members)
    echo "$got"
    [[ $got == "${members[*]}" ]] || return 1
    got=$(kubectl get nodes -l node-role.kubernetes.io/control-plane -o jsonpath='{.items[*].metadata.name}')
    echo "$got"
    [[ $got == "${control_planes[*]}" ]]
}

# One cluster, whichever API server is asked.
one_uid() {
    local node
    for node in "${control_planes[@]}"; do
        api_at "${address[$node]}:6443" get namespace kube-system -o 'jsonpath={.metadata.uid}{"\n"}' || return 1
    done >"$work/uids"
    cat "$work/uids"
    [[ $(wc -l <"$work/uids") == "${#control_planes[@]}" && $(sort -u "$work/uids" | wc -l) == 1 ]]
}

holders() {
    local machine
    for machine in "${vip_holders[@]}"; do
        # Not through a pipe: grep would leave before the last address is written.
        [[ $(ip netns exec "kindling-$(id)-$machine" ip -4 -o address show 2>/dev/null) != *"inet $vip/32"* ]] || echo "$machine"
    done
}
one_holder() { [[ $(holders | tee /dev/stderr | wc -l) == 1 ]]; }

vip_answers() { [[ $(api_at "$vip:$port" get --raw /readyz) == ok ]]; }

# A second run finds everything as it should be.
clean_second_run() {
    local machine
    for machine in "${machines[@]}"; do
        # Its Node may be Ready before the steps after that are done.
        inside "$machine" kindling status --wait=120 >/dev/null || return 1
        inside "$machine" systemctl restart kindling.service || return 1
        inside "$machine" kindling status --wait=120 --json >"$work/$machine.status" || return 1
        python3 - "$work/$machine.status" <<'PY' || return 1
import json, sys
status = json.load(open(sys.argv[1]))
changed = [step["id"] for step in status["steps"] if step["state"] != "unchanged"]
print(status["node"], status["state"], changed)
sys.exit(status["state"] != "done" or not status["steps"] or bool(changed))
PY
    done
}

all_asserted() {
    eventually "all Nodes are Ready, and have their configured addresses ($1)" 120 nodes_ready
    eventually "each node runs $version on the selected runtime ($1)" 1 versions_are_right
    eventually "etcd has the expected members ($1)" 60 members_are_right
    eventually "each etcd member runs the version that kubeadm specifies ($1)" 5 etcd_is_right
    eventually "all API servers belong to one cluster ($1)" 30 one_uid
    eventually "one node owns the VIP ($1)" 15 one_holder
    eventually "the API responds through the VIP ($1)" 10 vip_answers
    eventually "the test workload is created ($1)" 15 workload
    eventually "a test pod runs on each node ($1)" 60 workload_runs "${nodes[@]}"
    within "from each node, a Service name resolves to a pod on another node ($1)" 120 names_lead_elsewhere "${nodes[@]}"
    eventually "each kubelet streams exec, attach, logs and port-forward ($1)" 15 kubelets_stream "${nodes[@]}"
    eventually "cluster DNS runs on two nodes ($1)" 60 names_are_spread
}

# All that are there, but none that comes later.
bring_up() {
    if [[ -z $spare ]]; then
        up --timeout 600
        return
    fi
    power on "${machines[@]}"
    eventually "every agent has ended" 10 agents_ended
}
agents_ended() {
    local machine
    for machine in "${machines[@]}"; do inside "$machine" kindling status --wait=120 >/dev/null || return 1; done
}

# By a cluster file of those that are there: a spare one was never powered on.
cluster_status() {
    local machine
    cp "$work/cluster.toml" "$work/present.toml"
    for machine in $spare; do
        [[ " ${nodes[*]} " == *" $machine "* ]] || sed -i "/^$machine = /d" "$work/present.toml"
    done
    isolated "$kindling" status --cluster "$work/present.toml" --kubeconfig "$work/seeds/admin.conf" --json
}
status_is_well() { [[ $(cluster_status | jq -c '[.state, .findings[]]' | tee /dev/stderr) == '["healthy"]' ]]; }
