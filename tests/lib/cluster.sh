# shellcheck shell=bash
# shellcheck disable=SC2154  # set by the reader
# A real cluster for the demo and the conformance run. A script that sources this sets `work`, `kindling` and `driver`.
# KUBERNETES_VERSION= names another version than the default of tests/kubernetes/build, TEST_IMAGE= the folder of its image.

# The tests' addresses may exist outside their network namespace, so `kindling render` must not probe the endpoint from here.
export KINDLING_NO_ENDPOINT_CHECK=1

image=${TEST_IMAGE:-build/image/test}
folder=$(tests/kubernetes/build)
bin=$folder/bin
# shellcheck disable=SC2034  # for the reader
version=$(<"$folder/VERSION")

# Emulated machines need minutes for what takes seconds elsewhere: the number of tries and each deadline are multiplied by this.
slow=1
# shellcheck source=tests/lib/kvm.sh
. tests/lib/kvm.sh
if [[ $driver == qemu ]] && ! kvm_works; then slow=5; fi

passed=0
ended=unknown
# Where this test prints, while what is tried prints into a file.
shown=
helpers=()

say() { printf '[%4ds] %s\n' "$SECONDS" "$*"; }
fail() {
    failure=$*
    say "FAILED: $failure"
    exit 1
}
kubectl() { "$bin/kubectl" --kubeconfig "$work/state/admin.conf" --request-timeout=$((20 * slow))s "$@"; }

# Tries a command until it succeeds or GIVE-UP does, which is asked after each failure.
persist() { # WHAT GIVE-UP COMMAND...
    local what=$1 give_up=$2
    shift 2
    exec {shown}>&1
    until "$@" >"$work/last" 2>&1; do
        if "$give_up"; then
            cat "$work/last"
            fail "$what"$'\n'"$(tail -n 20 "$work/last")"
        fi
        sleep 2
    done
    exec {shown}>&-
    shown=
    say "ok: $what"
    passed=$((passed + 1))
}

# Tries for a while: what a cluster shows follows its machines by some seconds.
eventually() { # WHAT TRIES COMMAND...
    local tries=$2
    # One try means that nothing may be waited for, not even on a slow machine.
    ((tries == 1)) || tries=$((tries * slow))
    persist "$1" tried_enough "${@:3}"
}
tried_enough() { ((--tries <= 0)); }

# The same, by the clock: for what would come right by itself if one only waited long enough.
within() { # WHAT SECONDS COMMAND...
    local end=$((SECONDS + $2 * slow))
    persist "$1" too_late "${@:3}"
}
too_late() { ((SECONDS >= end)); }

# A server on every node, see workload.yaml; what follows asks them.
workload() { kubectl apply -f tests/lib/workload.yaml; }
web_pod() { kubectl get pods -l app=web --field-selector "spec.nodeName=$1,status.phase=Running" -o name; }

# From a pod of each of these nodes the Service's name leads to a pod of another node: the cluster's DNS, the Service and the
# network between nodes in one. Each answer is any of the pods', and one question of ten may be lost: with half of cluster
# DNS out of reach half of them are.
names_lead_elsewhere() {
    local node pod answers
    (($#)) || return 1
    for node in "$@"; do
        pod=$(web_pod "$node")
        # A stream has no deadline of its own, and may have been led to a machine that just lost its power.
        answers=$(timeout $((75 * slow)) "$bin/kubectl" --kubeconfig "$work/state/admin.conf" exec "$pod" -- \
            sh -c "for n in 1 2 3 4 5 6 7 8 9 10; do timeout $((5 * slow)) wget -qO- http://web/; done")
        echo "from $node: ${answers//$'\n'/ }"
        if (($(grep -c . <<<"$answers") < 9)) || ! grep -vx "$node" <<<"$answers" | grep -q .; then
            tell_of "$pod"
            return 1
        fi
    done
}

# Why a pod does not do what it should.
tell_of() { # POD
    kubectl get "$1" -o jsonpath='{range .status.containerStatuses[*]}{.name} is {.state}, was {.lastState}{"\n"}{end}'
    kubectl get events --field-selector "involvedObject.name=${1#pod/}" --sort-by=.lastTimestamp | tail -n 5
}

# The end of a demo: shows that names lead from each node to another one.
show_names() {
    local all
    eventually "a small web server is asked for on each node" 15 workload
    eventually "the cluster lists its nodes" 15 kubectl get nodes -o jsonpath='{range .items[*]}{.metadata.name}{"\n"}{end}'
    mapfile -t all <"$work/last"
    within "from each node the name of a Service, web, leads to a pod of another one" 180 names_lead_elsewhere "${all[@]}"
    cat "$work/last"
    kubectl delete -f tests/lib/workload.yaml --wait=false >/dev/null
}

# Prints what explains a failure: nodes, pods, events, and the ends of the machines' logs.
tell_why() {
    local console logs
    # Only this file has the reason why machines could not be started.
    cat "$work/first-up" 2>/dev/null || true
    kubectl get nodes -o wide || true
    kubectl get pods -A -o wide || true
    kubectl -n kube-system logs -l k8s-app=kube-dns --tail=5 || true
    kubectl get events -A --sort-by=.lastTimestamp 2>/dev/null | tail -n 20 || true
    # The machines are removed, so their whole consoles are copied.
    mkdir -p "$work/failed"
    for console in "$work"/state/nodes/*/console.log; do
        echo "--- $console"
        grep -a 'kindling\[' "$console" | tail -n 12 || true
        cp "$console" "$work/failed/$(basename "$(dirname "$console")").log" || true
    done
    # The disks of machines in namespaces are folders, which show why a kubelet ended, and what ran in pods.
    for logs in "$work"/state/nodes/*/var/log/journal; do
        [[ -d $logs ]] || continue
        console=${logs%/var/log/journal}
        console=${console##*/}
        cp -a "${logs%/journal}" "$work/failed/$console" || true
        journalctl --directory "$logs" --unit kubelet --no-pager --output cat --lines 200 2>/dev/null |
            grep -E '^[EF][0-9]{4} ' | tail -n 3 | cut -c 1-400 | sed "s/^/$console: /" || true
    done
    for logs in "$work"/state/nodes/*/var/log/pods/kube-system_{etcd,kube-apiserver}-*; do
        [[ -d $logs ]] || continue
        echo "--- ${logs##*/}"
        tail -qn 3 "$logs"/*/*.log | cut -c 1-600 || true
    done
    echo "the consoles, journals and pod logs are in $work/failed; the last line of each node:"
    for console in "$work"/state/nodes/*/console.log; do
        echo "$(basename "$(dirname "$console")"): $(grep -a 'kindling\[' "$console" | tail -n 1)"
    done
}

cleanup() {
    local code=$?
    # Whatever fails from here on, a text that cannot be printed included, the machines are removed.
    set +e
    trap - ERR
    # A command that was being tried printed into a file: from here on print where the test does.
    [[ -z $shown ]] || exec >&"$shown" 2>&1
    if ((code)) && [[ -z ${KEEP-} ]]; then tell_why; fi
    ((${#helpers[@]} == 0)) || kill "${helpers[@]}" 2>/dev/null || true
    [[ -n ${KEEP-} ]] || "$kindling" down --cluster "$work/cluster.toml" --state "$work/state" || code=1
    # Printed once more at the end, because people read the end of a long log first.
    if ((code)); then
        say "FAILED: ${failure:-a command ended with $code: $ended}; $(df --output=avail -h . | tail -n 1 | tr -d ' ') of the disk is free"
    fi
    exit "$code"
}

# With `beside` set, kindling replaces the shell in the background, so that `kill` ends kindling itself.
beside=
up() {
    ${beside:+exec} "$kindling" up --driver "$driver" --cluster "$work/cluster.toml" --seeds "$work/seeds" --image "$image" \
        --state "$work/state" "$@"
}

power() { "$kindling" power --state "$work/state" "$@"; }

# An empty folder for the cluster, and its machines removed however this ends.
begin() {
    need_image "$image"
    [[ $driver != qemu ]] || need_disk "$image"
    mkdir -p "$work"
    # Without their folder, machines that an earlier run left could not be removed any more.
    [[ ! -d $work/state ]] || "$kindling" down --cluster "$work/cluster.toml" --state "$work/state" >/dev/null
    rm -rf "$work"
    trap cleanup EXIT
    set -E
    trap 'ended="$BASH_COMMAND (${BASH_SOURCE[0]}, line $LINENO)"' ERR
}

# Writes the image's version of Kubernetes into the cluster file.
take_version() { sed -i "s/^kubernetes = .*/kubernetes = \"$version\"/" "$work/cluster.toml"; }

render() {
    "$kindling" render --cluster "$work/cluster.toml" --secrets "$work/secrets.toml" --out "$work/seeds" >"$work/rendered"
}

