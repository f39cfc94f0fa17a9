# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Upgrade and rollback scenarios.

# UPDATE_FROM is the update directory of the new image. tests/cluster/upgrade bakes both images.
# Scenario: The cluster is upgraded while clients write. The worker loses power after staging the image.
upgrade() {
    # It waits for its turn with the image in its other slot, and must still have it after a power cut.
    rm -f "$work/power-was-cut"
    (
        for _ in {1..1800}; do
            if grep -q 'node1: image staged' "$work/upgrade" 2>/dev/null; then
                power off node1 && power on node1 && touch "$work/power-was-cut"
                break
            fi
            sleep 1
        done
    ) >/dev/null &
    local recorder minimum
    minimum=$(required_etcd_patch)
    if [[ -n $minimum ]]; then
        record_etcd_versions >"$work/etcd-versions" 2>/dev/null &
        recorder=$!
    fi
    upgrade_under_clients
    eventually "the worker lost power after it had staged the image" 1 test -e "$work/power-was-cut"
    [[ -n ${RELEASE-} ]] || eventually "kubeadm has restarted no component" 1 kubeadm_restarted_nothing
    [[ -n ${RELEASE-} ]] || ((${#control_planes[@]} > 1)) ||
        eventually "the API was down only for the reboot, and for any etcd patch release" 1 outages_at_most $((${#minimum} ? 2 : 1))
    [[ -n $minimum ]] || return 0
    kill "$recorder"
    cat "$work/etcd-versions"
    eventually "every etcd member ran $minimum or later before any ran the next minor version" 1 etcd_was_patched_first "$minimum"
}

# An outage is a gap of five seconds or more between two responses.
outages_at_most() { # COUNT
    jq -e --argjson most "$1" '[.reads.silences[] | split(" ")[1] | tonumber | select(. >= 5)] | debug | length <= $most' "$work/requests.json"
}

kubeadm_restarted_nothing() {
    local node log
    for node in "${control_planes[@]}"; do
        log=$(inside "$node" cat /var/log/kindling/kubeadm.log) || return 1
        ! grep 'Moved new manifest\|Moving new manifest' <<<"$log" || return 1
    done
}

# Prints the etcd patch release that this upgrade must pass through, or nothing if etcd keeps its minor version.
required_etcd_patch() {
    local from to
    from=$("$bin/etcd" --version | sed -n 's/^etcd Version: //p')
    to=$("${NEXT_BIN:-$bin}/etcd" --version | sed -n 's/^etcd Version: //p')
    # From etcd's upgrade guides. Not read from the product, which is under test.
    case ${from%.*}-${to%.*} in
        3.5-3.6) echo 3.5.26 ;;
        3.6-3.7) echo 3.6.11 ;;
    esac
}

# A rollback keeps the etcd patch release that the upgrade installed first. Makes `all_asserted` expect that release.
expect_patched_etcd() {
    etcd_stays=$(ask_etcd "${members[0]}" /version | sed 's/.*"etcdserver":"\([^"]*\)".*/\1/')
    eventually "etcd has its previous minor version" 1 grep -q "^${etcd_stays%.*}" <("$bin/etcd" --version | sed -n 's/^etcd Version: //p')
}

# Prints "MEMBER VERSION" whenever an etcd member reports a different version.
record_etcd_versions() {
    local member now
    local -A last
    trap - ERR
    while kill -0 $$; do
        for member in "${members[@]}"; do
            now=$(ask_etcd "$member" /version --max-time 2) || continue
            [[ $now =~ \"etcdserver\":\"([^\"]+) && ${BASH_REMATCH[1]} != "${last[$member]-}" ]] || continue
            last[$member]=${BASH_REMATCH[1]}
            echo "$member ${last[$member]}"
        done
        sleep 1
    done
}

etcd_was_patched_first() { # MINIMUM
    local member now
    local -A last
    while read -r member now; do
        if [[ ${now%.*} == "${1%.*}" ]]; then
            last[$member]=$now
            continue
        fi
        for member in "${members[@]}"; do
            echo "$member ran ${last[$member]:-no known version} when $now first appeared"
            [[ -n ${last[$member]-} ]] && ((${last[$member]##*.} >= ${1##*.})) || return 1
        done
        return 0
    done <"$work/etcd-versions"
    echo "no etcd member reported the next minor version"
    return 1
}

# Scenario: The image is staged, and the cluster is then upgraded without faults, while a client also queries a Service. Needs two workers.
serving_upgrade() {
    kubectl apply -f tests/lib/service.yaml
    eventually "the Service has its two pods" 10 kubectl rollout status deployment/shop --timeout=15s
    start_clients 30080
    etcd_fsyncs >"$work/fsyncs-before"
    upgrade_command "$UPDATE_FROM" --stage-only --yes | tee "$work/staging"
    etcd_fsyncs >"$work/fsyncs-after"
    eventually "a worker has received no control plane image" 1 lacks_new_api_server node1
    upgrade_with_running_clients "$(<"$UPDATE_FROM/../version")"
    next_update_unpins
}
lacks_new_api_server() { # NODE
    local log
    log=$(inside "$1" journalctl -u kindling-upgrade)
    grep 'skipping .*images.tar.gz' <<<"$log" && ! grep -E 'importing .*kube-apiserver|using the bundle' <<<"$log"
}
# Prints each etcd member's histogram of the duration of its log's fsyncs.
etcd_fsyncs() {
    local member
    for member in "${members[@]}"; do ask_etcd "$member" /metrics | grep '^etcd_disk_wal_fsync_duration_seconds_bucket'; done
}

# The images of the version before are pinned until another update begins. This one fails at its first file.
next_update_unpins() {
    local kernel=kindling_${version#v}-991231.0000-0000000.efi
    mkdir "$work/later"
    echo another >"$work/later/$kernel"
    echo "0  $kernel" >"$work/later/SHA256SUMS"
    upgrade_from_server_stops 'stopped: master1' "$work/later"
    eventually "only the running version's images are pinned then" 1 pinned_are master1 "$version"
}
pinned_are() { # MACHINE VERSION...
    local got
    if [[ ${RUNTIME-} == docker ]]; then
        # Docker does not report containerd's pins.
        got=$(inside "$1" ctr --namespace k8s.io images ls --quiet 'labels."io.cri-containerd.pinned"==pinned')
    else
        got=$(inside "$1" crictl images -o json | jq -r '.images[] | select(.pinned) | .repoTags[]')
    fi
    got=$(sed -n 's,.*/kube-proxy:,,p' <<<"$got" | sort -V)
    echo "$got"
    [[ ${got//$'\n'/ } == "${*:2}" ]]
}

# Scenario: The power is cut in every step, at times that `SEED=` selects.
cut_upgrade() {
    # Nothing is timed, and the machines need the processors.
    local cutter every=500ms
    : >"$work/upgrade"
    tests/lib/cutter "${SEED:-1}" "$kindling" "$work/state" "kindling-$(id)" "$work/upgrade" >"$work/cuts" &
    cutter=$!
    upgrade_under_clients
    kill "$cutter" || fail "the power could not be cut"
    cat "$work/cuts"
    eventually "$(wc -l <"$work/cuts") power cuts, also inside of programs" 1 grep -qE ': (systemd-sysupda|kubeadm)$' "$work/cuts"
    [[ ${CUT_STEPS:-stage} != *stage* ]] || eventually "one was inside of the slot's write" 1 grep -q systemd-sysupda "$work/cuts"
}

upgrade_under_clients() {
    start_clients
    upgrade_with_running_clients
}
upgrade_with_running_clients() { # [SOURCE]
    upgrade_command "${1:-${UPDATE_FROM:?the folder update of the next image}}" --yes >"$work/upgrade" ||
        fail "the upgrade ended with $?"$'\n'"$(tail -n 20 "$work/upgrade")"
    cat "$work/upgrade"
    is_upgraded
    [[ $kindling == "${RELEASED_KINDLING-}" ]] || eventually "the cluster file has the new version" 1 grep -qx "kubernetes = \"$version\"" "$work/cluster.toml"
}

start_clients() { # [NODEPORT]
    local program
    kubectl create configmap written-before
    program=$(tests/kubernetes/client)
    beside=yes on_the_bridge "$program" -every "${every:-20ms}" "$vip:$port" "$work/seeds/admin.conf" "$@" >"$work/requests.json" &
    client=$!
    helpers+=("$client")
}

# Ends the clients, and asserts all that holds after an upgrade.
is_upgraded() {
    local image
    image=$(<"$UPDATE_FROM/../version")
    kill "$client"
    wait "$client" || fail "the client of the API ended badly"
    cat "$work/requests.json"
    eventually "every acknowledged write is there" 1 grep -q '"forgotten": \[\]' "$work/requests.json"
    etcd_stays=''
    [[ $version == "v${image%%-*}" ]] || eventually "the images of both versions are pinned" 1 pinned_are master1 "$version" "v${image%%-*}"
    version=v${image%%-*}
    bin=${NEXT_BIN:-$bin}
    eventually "each machine runs $image" 1 images_are "$image"
    within "the loader counts no machine's tries any more" 120 all_are_blessed
    [[ ${members[0]} != etcd* ]] || eventually "etcd went by its last patch, where it had to" 1 went_by_patch
    eventually "a snapshot names the new version" 10 takes_snapshot_of "$version"
    eventually "every node takes pods" 1 all_take_pods
    grep -q '^enabled = false' "$work/cluster.toml" || eventually "kube-proxy's mode is pinned" 1 kubectl_says '^ *mode: "?iptables' -n kube-system get configmap kube-proxy -o 'jsonpath={.data.config\.conf}'
    eventually "what was written before is there" 1 kubectl get configmap written-before -o name
    all_asserted "after the upgrade"
    eventually "a second run changes nothing" 1 clean_second_run
}

all_are_blessed() { ! compgen -G "$work/state/nodes/*/boot/EFI/Linux/*+*"; }
takes_snapshot_of() { inside "${members[0]}" kindling snapshot now && snapshots_of "${members[0]}" "$1"; }
went_by_patch() {
    local machine ran
    grep -q "upgrade the etcd members to" "$work/upgrade" || return 0
    for machine in "${members[@]}"; do
        ran=$(inside "$machine" journalctl -u etcd | grep -o '"etcd-version":"[^"]*"' | uniq | tee /dev/stderr)
        # After a power cut it may have gone back to the first one for a while.
        [[ ! -s $work/cuts ]] || ran=$(tail -n 3 <<<"$ran")
        [[ $(sort -uV <<<"$ran") == "$ran" && $(wc -l <<<"$ran") == 3 ]] || return 1
    done
}

# Scenario: A disruption budget blocks a drain. The operator skips the worker, then upgrades it with a forced drain.
blocked_drain() {
    local update=${UPDATE_FROM:?the folder update of the next image} code=0
    kubectl run lonely --image kindling.test/tools:1 --image-pull-policy Never \
        --overrides '{"spec": {"nodeName": "node1", "terminationGracePeriodSeconds": 1}}' --command -- sleep 9999
    kubectl create poddisruptionbudget keeps-it --selector run=lonely --min-available 1
    eventually "the budget counts its pod" 10 kubectl wait pdb/keeps-it '--for=jsonpath={.status.currentHealthy}=1' --timeout=8s
    kubectl apply -f tests/lib/tolerates-cordon.yaml
    eventually "a pod that tolerates the cordon runs on each node" 10 kubectl wait deployment -l app=tolerant --for=condition=Available --timeout=8s
    kubectl cordon master1
    upgrade_command "$update" --dry-run --json >"$work/plan"
    eventually "the plan has the reason of each warning" 1 \
        jq -e '["blocking-disruption-budget", "pod-without-controller", "empty-dir-data"] - [.warning_details[].reason] == []' "$work/plan"
    upgrade_command "$update" --yes --drain-timeout 1m >"$work/upgrade" 2>&1 || code=$?
    cat "$work/upgrade"
    eventually "the plan warned of the budget" 1 grep -q 'warning: PodDisruptionBudget default/keeps-it' "$work/upgrade"
    eventually "and of the pod without a controller" 1 grep -q 'warning: .*pod default/lonely' "$work/upgrade"
    eventually "the upgrade stopped" 1 test "$code" = 1
    eventually "it stopped because of a timeout" 1 upgrade_status '.state == "stopped" and .reason == "timed-out"'
    eventually "it names the pod and its budget" 1 grep -q 'stopped: node1: .*cannot evict default/lonely: PodDisruptionBudget default/keeps-it' "$work/upgrade"
    eventually "its own cordon is undone, the operator's is kept" 1 test "$(cordoned)" = master1
    kubectl uncordon master1
    upgrade_command resume --skip node1
    ends_with 0 '^done' watch
    eventually "the worker is reported as skipped" 1 upgrade_status '.node_states.node1.state == "skipped"'
    eventually "its protected pod still runs" 1 kubectl wait pod/lonely --for=condition=Ready --timeout=1s
    ends_with 78 'cannot pause: .* has already finished' pause
    ends_with 0 '^done' "$update" --yes --force-drain node1
    eventually "the pod without a controller has stayed" 10 kubectl wait pod/lonely --for=condition=Ready --timeout=8s
    kubectl delete pdb/keeps-it pod/lonely
    kubectl delete -f tests/lib/tolerates-cordon.yaml
    eventually "each machine runs the new image" 1 images_are "$(<"$update/../version")"
    eventually "every node takes pods" 1 all_take_pods
}

# Scenario: The upgrade is aborted after the control plane has the new version and before kubeadm has run, then started again.
begun_anew() {
    local watching
    every=500ms start_clients
    beside=yes upgrade_command "$UPDATE_FROM" --yes --json >"$work/upgrade" &
    watching=$!
    within "the first control plane node has rebooted" 1200 some_node_is checking-health
    within "it is aborted" 60 upgrade_command abort
    wait "$watching" || fail "who watched the upgrade did not see its end"
    eventually "the last line says so" 1 jq -se '.[-1] | .state == "aborted"' "$work/upgrade"
    upgrade_command "$UPDATE_FROM" --dry-run --json >"$work/plan"
    eventually "the next plan goes from the old version" 1 jq -e ".from == \"$version\" and .refusals == []" "$work/plan"
    ends_with 0 '^done' "$UPDATE_FROM" --yes
    is_upgraded
}
pause_after_first_control_plane() {
    within "the first control plane node has rebooted" 1800 some_node_is checking-health
    within "the upgrade is paused" 60 upgrade_command pause
    within "that node has passed its health checks" 900 some_node_is waiting-for-kubeadm
}
resumes() { ends_with 0 '"state":"running"' resume --json; }
some_node_is() { upgrade_status "any(.node_states[]; .state == \"$1\")"; } # STATE
# Succeeds if a jq filter holds for the JSON status.
upgrade_status() { # FILTER
    local status
    status=$(upgrade_command status --json) || true
    echo "$status"
    [[ -n $status ]] && jq -e "$1" <<<"$status"
}

# Only the agent's clock can be set. It is set back by almost two days, and corrected once the agent has issued the certificate.
# Scenario: The upgrade is paused for two days of the agent's clock, which outlasts the coordinator's certificate. Needs two workers.
long_pause() {
    local clock=$work/state/nodes/master1/var/lib/clock watching looking
    need_packages faketime:faketime
    every=500ms start_clients
    beside=yes upgrade_command "$UPDATE_FROM" --workers 2 --yes >"$work/upgrade" &
    watching=$!
    within "the control plane node has rebooted" 1800 some_node_is checking-health
    within "it is paused" 300 upgrade_command pause
    within "the control plane comes to an end" 900 nobody_has_a_turn
    mkdir "$clock"
    cp /usr/lib/*/faketime/libfaketimeMT.so.1 "$clock/libfaketime.so"
    # The agent must trust the API server at that time.
    inside master1 sh -ec 'cd /etc/kubernetes/pki
        LD_PRELOAD=/var/lib/clock/libfaketime.so FAKETIME=-3d openssl x509 -in apiserver.crt -CA ca.crt -CAkey ca.key -days 365 -out older.crt
        mv older.crt apiserver.crt'
    within "the API server's certificate is three days old" 90 inside master1 sh -c \
        'openssl s_client -connect localhost:6443 </dev/null | openssl x509 -noout -checkend 31400000 | grep "will expire"'
    echo "-$((2 * 24 * 3600 - 90))" >"$clock/offset"
    upgrade_unit master1 "Environment=LD_PRELOAD=/var/lib/clock/libfaketime.so FAKETIME_TIMESTAMP_FILE=/var/lib/clock/offset \
        FAKETIME_NO_CACHE=1 DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1"
    within "it conducts two days ago" 80 renewed_at "$(date -u -d '2 days ago' +%F)"
    echo +0 >"$clock/offset"
    kubectl -n kube-system delete secrets --field-selector type=bootstrap.kubernetes.io/token
    within "its certificate has ended" 150 inside master1 journalctl -u kindling-upgrade --grep Unauthorized
    eventually "the timers of a day end well" 1 inside master1 sh -ec 'systemctl start kindling-snapshot; systemctl start kindling-certs'
    within "with both versions a Service's name leads to a pod of another node" 120 names_lead_elsewhere "${nodes[@]}"
    eventually "no node began meanwhile" 1 nobody_has_a_turn
    within "it is resumed" 60 upgrade_command resume
    within "the conductor goes on" 300 grep -q 'master1: running kubeadm' "$work/upgrade"
    within "the control plane is upgraded" 900 grep -q 'node.: draining' "$work/upgrade"
    count_dns >"$work/dns" &
    looking=$!
    wait "$watching" || fail "the upgrade ended with $?"$'\n'"$(tail -n 20 "$work/upgrade")"
    kill "$looking"
    cat "$work/upgrade"
    uniq -c "$work/dns"
    eventually "a pod of cluster DNS was ready all the time" 1 test "$(sort -n "$work/dns" | head -n 1)" -ge 1
    is_upgraded
}
renewed_at() { kubectl -n kube-system get lease kindling-upgrade -o 'jsonpath={.spec.renewTime}' | grep "^$1"; } # DAY
# A look that the API does not answer counts as no pod.
count_dns() {
    while sleep 0.5; do
        kubectl -n kube-system get pods -l k8s-app=kube-dns -o json |
            jq '[.items[] | select(.metadata.deletionTimestamp == null and .status.containerStatuses[0].ready)] | length' || echo 0
    done
}

# Starts the unit that upgrades a machine anew, with this setting until the next boot; without one, as the image has it.
upgrade_unit() { # MACHINE [SETTING]
    # shellcheck disable=SC2016  # the machine's
    inside "$1" sh -ec 'mkdir -p "$0"
        printf "[Service]\n%s\n" "$1" >"$0/test.conf"
        systemctl daemon-reload
        systemctl restart kindling-upgrade' /run/systemd/system/kindling-upgrade.service.d "${2-}"
}

# Scenario: After an etcd minor upgrade, an external etcd node rolls back automatically to an etcd that is too old.
etcd_falls_back() {
    local before
    before=$(<"$image/version")
    inside etcd3 kindling-slot back "$before"
    power off etcd3
    power on etcd3
    within "it runs the image before" 120 inside etcd3 grep "$before" /usr/lib/os-release
    within "its member has the others' version all the same" 120 etcd_is_right
    within "and takes part" 60 ask_etcd etcd3 /health
    ends_with 0 '^done' "$UPDATE_FROM" --yes
    eventually "each machine runs the new image again" 1 images_are "$(<"$UPDATE_FROM/../version")"
    all_asserted "after a machine of etcd fell back"
}

# Scenario: The operator rolls back after one control plane node has rebooted into the next minor version.
turn_back() {
    local update=${UPDATE_FROM:?the folder update of the next image} before watching
    before=$(<"$image/version")
    kubectl create configmap written-before
    beside=yes upgrade_command "$update" --yes &>"$work/upgrade" &
    watching=$!
    pause_after_first_control_plane
    kubectl create configmap written-meanwhile
    within "the cluster goes back" 900 upgrade_command rollback --yes
    cat "$work/last"
    watcher_reports_replacement "$watching"
    eventually "each API server is of $version" 1 api_servers_are "$version"
    eventually "so is what kubeadm keeps" 1 kubeadm_keeps "$version"
    eventually "each machine runs $before" 1 images_are "$before"
    eventually "every node takes pods" 1 all_take_pods
    eventually "what was written is there" 1 kubectl get configmap written-before written-meanwhile -o name
    expect_patched_etcd
    all_asserted "after the way back"
    eventually "a second run changes nothing" 1 clean_second_run
    etcd_stays=''
    kubectl delete configmap written-before
}

# Scenario: A finished rollback never returns to the faulty image, also after that image is staged and after further work.
repeated_rollback() {
    ends_with 0 '^done' "$UPDATE_FROM" --stage-only --yes
    ends_with 0 '^nothing to roll back' rollback --yes
    expect "a worker reboots" 0 reboot --cluster cluster.toml "${nodes[-1]}" --yes
    ends_with 0 '^nothing to roll back' rollback --yes
}

# The command that started an upgrade must not report the rollback's success as its own.
watcher_reports_replacement() { # PID
    local code=0
    wait "$1" || code=$?
    cat "$work/upgrade"
    eventually "the upgrade command exits with 1" 1 test "$code" = 1
    eventually "it reports that its rollout was replaced" 1 grep -q 'another rollout has replaced this one' "$work/upgrade"
}

# A released binary needs a route to the nodes.
upgrade_command() {
    local network=isolated command=upgrade
    [[ ! $1 =~ ^(status|watch|pause|resume|abort)$ ]] || command=rollout
    [[ $kindling != "${RELEASED_KINDLING-}" ]] || network=on_the_bridge
    "$network" "$kindling" "$command" "$@" --cluster "$work/cluster.toml" --kubeconfig "$work/seeds/admin.conf"
}
api_servers_are() { # VERSION
    local got
    got=$(for node in "${control_planes[@]}"; do api_at "${address[$node]}:6443" get --raw /version | grep gitVersion; done)
    echo "$got"
    [[ $(sort -u <<<"$got") == *"\"$1\""* && $(sort -u <<<"$got" | wc -l) == 1 ]]
}
kubeadm_keeps() { kubectl -n kube-system get configmap kubeadm-config -o yaml | tee /dev/stderr | grep -q "kubernetesVersion: $1\$"; }

# Scenario: After `upgrade`, the cluster rolls back to the image in the inactive slots.
rollback() {
    local before
    before=$(<"$image/version")
    upgrade_command rollback --yes >"$work/rollback" ||
        fail "the way back ended with $?"$'\n'"$(tail -n 20 "$work/rollback")"
    cat "$work/rollback"
    eventually "each machine runs $before again" 1 images_are "$before"
    eventually "every node takes pods" 1 all_take_pods
    all_asserted "after the way back"
}
images_are() { # VERSION
    local got machine
    got=$(kubectl get nodes -o jsonpath='{range .items[*]}{.metadata.labels.kindling/image}{"\n"}{end}')
    echo "$got"
    [[ $(sort -u <<<"$got") == "$1" ]] || return 1
    for machine in "${machines[@]}"; do
        [[ $(inside "$machine" sed -n 's/^IMAGE_VERSION="\?\([^"]*\)"\?$/\1/p' /usr/lib/os-release | tee /dev/stderr) == "$1" ]] || return 1
    done
}
cordoned() { kubectl get nodes -o jsonpath='{.items[?(@.spec.unschedulable)].metadata.name}'; }
all_take_pods() { output_lacks . cordoned; }

# `kindling upgrade` ends with this code, and says this.
ends_with() { # CODE PATTERN ARGUMENT...
    local code=0
    upgrade_command "${@:3}" 2>&1 | tee "$work/said" || code=$?
    eventually "it ends with $1" 1 or_show_output test "$code" = "$1"
    eventually "and says: $2" 1 or_show_output grep -q "$2" "$work/said"
}
or_show_output() { "$@" || { tail -n 5 "$work/said" && return 1; }; } # CHECK...

# Starts an upgrade from a web server at the gateway's address, so that only the nodes verify the files.
upgrade_from_server_stops() { # PATTERN DIRECTORY
    local host=10.0.0.2 port=8080 server
    beside=yes on_the_bridge python3 -m http.server --bind "$host" --directory "$2" "$port" &>"$work/update-server.log" &
    server=$!
    helpers+=("$server")
    within "the update server responds" 30 on_the_bridge curl -fsS --noproxy '*' --max-time 5 "http://$host:$port/SHA256SUMS"
    ends_with 1 "$1" "http://$host:$port" --sums "$(sha256sum <"$2/SHA256SUMS" | cut -d ' ' -f 1)" --yes
    kill "$server"
}

# A script for a machine: its kubelet does not start while the loader counts tries, until that has given a version up. Each try is
# much shorter than half an hour.
failing_kubelet() {
    echo "deadline=$((40 * slow))"
    cat <<'SCRIPT'
cd /etc/systemd/system
mkdir -p kubelet.service.d kindling-boot-deadline.timer.d
printf '[Timer]\nOnBootSec=\nOnBootSec=%s\n' "$deadline" >kindling-boot-deadline.timer.d/99-test.conf
printf '[Service]\nExecStartPre=sh /etc/failing-kubelet\n' >kubelet.service.d/99-test.conf
cat >/etc/failing-kubelet <<'CHECK'
[ ! -e /boot/counted ] && ! ls /sys/firmware/efi/efivars/LoaderBootCountPath-* || exit 1
! ls "$(bootctl --print-boot-path || echo /boot)"/EFI/Linux/*+0-3.efi || rm -f /etc/systemd/system/*/99-test.conf
CHECK
SCRIPT
}
