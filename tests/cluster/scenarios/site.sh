# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Trusted CAs, proxy credentials, hosts entries, a syslog server and a DNS cache, each added with `kindling apply`.

# Starts a registry behind a proxy with a password, and rsyslog. Both have certificates of the site's CA for *.site.test.
serve_site() {
    local site
    site=$(realpath "$work")/site
    need_packages rsyslogd:rsyslog "/usr/lib/$(uname -m)-linux-gnu/rsyslog/lmnsd_ossl.so:rsyslog-openssl"
    mkdir "$site"
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=site -keyout "$site/ca.key" -out "$site/ca.crt" 2>/dev/null
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=server -CA "$site/ca.crt" -CAkey "$site/ca.key" -addext basicConstraints=CA:false \
        -addext "subjectAltName=DNS:*.site.test,IP:${outside%:*}" -keyout "$site/server.key" -out "$site/server.crt" 2>/dev/null
    echo "{version: 0.1, storage: {filesystem: {rootdirectory: $site/data}},
        http: {addr: ':${outside#*:}', tls: {certificate: $site/server.crt, key: $site/server.key}}}" >"$site/registry.yml"
    printf '%s\n' "Listen ${proxy%:*}" "Port ${proxy#*:}" 'BasicAuth nodes proxy-canary' 'LogLevel Connect' >"$site/proxy.conf"
    cat >"$site/rsyslog.conf" <<END
global(DefaultNetstreamDriverCAFile="$site/ca.crt" DefaultNetstreamDriverCertFile="$site/server.crt" DefaultNetstreamDriverKeyFile="$site/server.key")
module(load="imudp")
module(load="imptcp")
module(load="imtcp" StreamDriver.Name="ossl" StreamDriver.Mode="1" StreamDriver.AuthMode="anon")
input(type="imudp" port="514")
input(type="imptcp" port="514")
input(type="imtcp" port="6514")
template(name="line" type="string" string="%inputname% %hostname% %app-name% %syslogseverity-text% %msg%\n")
action(type="omfile" file="$site/log" template="line")
END
    on_the_bridge ip address replace "${outside%:*}/32" dev lo
    beside=yes on_the_bridge docker-registry serve "$site/registry.yml" >"$site/registry.log" 2>&1 &
    helpers+=($!)
    beside=yes on_the_bridge tinyproxy -d -c "$site/proxy.conf" >"$site/proxy.log" 2>&1 &
    helpers+=($!)
    start_rsyslog
    another_image "$folder/images/tools-1.tar" "$site/image.tar"
    eventually "the registry has an image" 10 on_the_bridge skopeo copy --dest-tls-verify=false "docker-archive:$site/image.tar" "docker://$outside/tools:1"
}
start_rsyslog() {
    beside=yes on_the_bridge rsyslogd -n -iNONE -f "$work/site/rsyslog.conf" >>"$work/site/rsyslog.log" 2>&1 &
    rsyslog=$!
    helpers+=("$rsyslog")
}
pulls() { inside node1 crictl pull "$1/tools:1"; } # REGISTRY
is_untrusted() { [[ $(pulls "$1" 2>&1 | tee /dev/stderr) == *'unknown authority'* ]]; } # REGISTRY
log_on_nodes() { for machine in "${machines[@]}"; do inside "$machine" logger -t canary -p user.err "$1"; done; }
was_forwarded() { # INPUT MESSAGE
    for machine in "${machines[@]}"; do grep -xF "$1 $machine canary err $2" "$work/site/log" || return 1; done
}

# Scenario: A site's CA, proxy password, host names and syslog server take effect, and can be removed again.
site_settings() {
    local machine rsyslog
    serve_site
    cp "$work/cluster.toml" "$work/without-site.toml"
    set_in_table network extra_hosts '{ "registry.site.test" = "10.0.0.2", "logs.site.test" = "10.0.0.2" }'
    set_in_table network syslog '"tcp://logs.site.test"'
    show_and_apply 'network.extra_hosts.registry.site.test' 'network.syslog'
    eventually "the registry's name resolves, and its CA is unknown" 1 is_untrusted "registry.site.test:${outside#*:}"
    log_on_nodes first
    within "rsyslog receives each node's journal over TCP" 30 was_forwarded imptcp first
    kill "$rsyslog"
    wait "$rsyslog" || true
    log_on_nodes 'during the outage'
    sleep 12
    eventually "the outage does not make a node unhealthy" 1 on_workstation kindling node status
    inside node1 journalctl --sync
    power off node1
    power on node1
    eventually "the rebooted node is ready" 120 on_workstation kindling node status
    start_rsyslog
    within "the entries from the outage arrive afterwards, also from before a reboot" 60 was_forwarded imptcp 'during the outage'
    # journalctl prints the fields in any order, so the truncation may remove the source and the priority.
    inside node1 logger --size 100000 -t canary -p user.err "$(printf 'long\e[0m%090000d' 0)"
    within "a long entry arrives truncated" 30 grep -q '^imptcp node1 .* long#033' "$work/site/log"

    set_in_table network syslog '"tls://logs.site.test"'
    set_in_table network https_proxy "\"http://$proxy\""
    set_in_table network no_proxy '[".site.test"]'
    set_in_table network proxy_username '"nodes"'
    sed -i "/^\[network\]/r "<(printf 'trusted_cas = """\n%s\n"""\n' "$(<"$work/site/ca.crt")") "$work/cluster.toml"
    eventually "the proxy's password is required" 1 fails_with 'the \[proxy\] table is missing' kindling apply --cluster --dry-run
    sed -i -e 's/^version = .*/version = 4/' -e '$a [proxy]\npassword = "proxy-canary"' "$work/secrets.toml"
    show_and_apply 'network.trusted_cas: changed' 'network.proxy_password: changed' 'restart containerd'
    eventually "an image is pulled by the registry's name" 1 pulls "registry.site.test:${outside#*:}"
    eventually "an image is pulled through the proxy" 1 pulls "$outside"
    eventually "the proxy has served it" 1 grep "Established connection to host \"${outside%:*}\"" "$work/site/proxy.log"
    log_on_nodes 'has proxy-canary'
    within "rsyslog receives the journal over TLS, without the password" 60 was_forwarded imtcp 'has ***'
    eventually "only root can read the password" 1 test "$(inside node1 stat -c %a /etc/kindling/runtime-proxy.env)" = 600

    cp "$work/without-site.toml" "$work/cluster.toml"
    sed -i '/^\[proxy\]/,$d' "$work/secrets.toml"
    set_in_table network syslog '"udp://10.0.0.2"'
    show_and_apply 'network.trusted_cas: changed'
    log_on_nodes last
    within "rsyslog receives the journal over UDP" 60 was_forwarded imudp last
    eventually "the CA and the names are gone" 1 inside node1 sh -c '! grep site.test /etc/hosts && ! ls /etc/ssl/certs/kindling.crt'
    set_in_table network syslog
    show_and_apply 'disable kindling-syslog'
}

has_name_server() { kubectl exec "$(web_pod node1)" -- grep -x "nameserver $1" /etc/resolv.conf; } # ADDRESS

# Scenario: Pods use the address in `clusterDNS`.
dns_cache() {
    kubectl -n kube-system expose deployment coredns --name dns-cache --cluster-ip 10.96.0.53 --port 53 --protocol UDP
    set_key kubelet.clusterDNS '["10.96.0.53"]'
    show_and_apply 'node1.*: drain' 'kubelet.clusterDNS'
    kubectl delete pods -l app=web
    within "a new pod has that server" 60 has_name_server 10.96.0.53
    within "it resolves a Service's name" 120 names_lead_elsewhere "${nodes[@]}"
}
