//! /etc/haproxy/haproxy.cfg (<https://docs.haproxy.org/2.6/configuration.html>).

use std::fmt::Write;

use super::WRITTEN_BY;
use crate::paths::{CA_FILE, HAPROXY_SOCKET};
use crate::ports::API_SERVER;
use crate::role::NodeSpec;
use crate::role::types::ProxyKind;

/// A path on the statistics' port of loopback that answers 200, without a password, while a control plane is healthy.
pub const HEALTH_PATH: &str = "/healthz";

/// The backend in which the servers' names are unique, and to which others are added at run time.
pub const HAPROXY_BACKEND: &str = "control-planes";
/// The parameters by which every server is checked; one that is added at run time needs them itself, as it has no
/// defaults.
pub fn haproxy_checks() -> [String; 2] {
    [
        format!("check check-ssl verify required ca-file {CA_FILE}"),
        format!("inter 500ms fastinter 250ms fall {FALL} rise {RISE}"),
    ]
}

/// The numbers of consecutive checks that mark a server as down, and as up.
const FALL: u32 = 3;
const RISE: u32 = 2;
/// The highest value of HAProxy's counter of a server's checks.
pub const HAPROXY_FULL_HEALTH: u32 = RISE + FALL - 1;

/// The most connections to the API, and of them the most from one address: an office behind a router has many administrators.
const API_CONNECTIONS: u32 = 8000;
const SOURCE_CONNECTIONS: u32 = 500;
/// The most connections to each of the two pages.
const PAGE_CONNECTIONS: u32 = 50;

/// The user of the statistics' page.
const STATS_USER: &str = "kindling";

/// The configuration of haproxy in front of every control plane, empty where the node does not run it. Holds the
/// statistics' password.
///
/// haproxy listens on the VIP alone, as a machine's own address is for other services. So it needs
/// `ip_nonlocal_bind`.
pub fn haproxy(spec: &NodeSpec) -> String {
    let Some(proxy) = spec.proxy().filter(|_| spec.endpoint.proxy == ProxyKind::Haproxy) else {
        return String::new();
    };
    let port = spec.endpoint.port;
    // A load balancer without a VIP cannot be written in a cluster file; it would listen everywhere.
    let vip = spec.endpoint.vip.map(|vip| vip.to_string()).unwrap_or_default();
    let (address, stats_port) = (spec.address(), proxy.stats_port);
    let total = API_CONNECTIONS + 2 * PAGE_CONNECTIONS;
    let [how, how_often] = haproxy_checks();
    // A role file for haproxy always has the password.
    let password = quoted(proxy.stats_password.as_ref().map_or("", |p| p.expose()));
    let mut text = format!(
        "{WRITTEN_BY}
global
    # Standard output is the journal; the level in front of each line is its priority.
    log stdout format short daemon info
    chroot /var/lib/haproxy
    stats socket {HAPROXY_SOCKET} mode 660 level admin expose-fd listeners
    user haproxy
    group haproxy
    # Two descriptors each. What the frontends may have together: none of them can take the last one of another.
    maxconn {total}
    # In a container that may not raise its limits, fewer connections are better than none.
    no strict-limits

defaults
    log global
    option log-health-checks
    option dontlognull
    # On one network a connection takes a millisecond; what is not answered goes to another control plane.
    timeout connect 500ms
    timeout client 30s
    timeout server 30s

frontend kubernetes-api
    mode tcp
    # Who was answered by this machine when the VIP left it still gets the answer, and hears that the connection ends.
    bind {vip}:{port} transparent
    # A kubelet, its kube-proxy and its pods have some five connections a node.
    maxconn {API_CONNECTIONS}
    # Nobody can take them all.
    stick-table type ip size 100k expire 1m store conn_cur
    tcp-request connection track-sc0 src
    tcp-request connection reject if {{ sc0_conn_cur gt {SOURCE_CONNECTIONS} }}
    option tcplog
    # Only what went wrong: every kubectl would be a line in the journal.
    option dontlog-normal
    option clitcpka
    default_backend {HAPROXY_BACKEND}

backend {HAPROXY_BACKEND}
    mode tcp
    # An API server that hangs keeps its connections, so new ones go to the others before a check says so.
    balance leastconn
    option srvtcpka
    # Watches live for hours without a byte; TCP keep-alive tells the dead from the quiet.
    timeout tunnel 4h
    # A connection that is refused or not answered goes to another control plane at once.
    retries 3
    option redispatch 1
    # An answer may take longer than a dead machine's silence: a busy API server is not a dead one. Connecting
    # and the handshake have the time that connections have.
    timeout check 2s
    option httpchk
    http-check send meth GET uri /readyz ver HTTP/1.1 hdr Host kubernetes hdr Connection close
    http-check expect status 200
    # Kindling's watcher closes the connections to a server that is down, if another server is healthier.
    default-server {how}
    default-server {how_often}
",
    );
    for (name, address) in &proxy.servers {
        // kubeadm puts the node's name into the API server's certificate.
        let _ = writeln!(text, "    server {name} {address}:{API_SERVER} check-sni {name} verifyhost {name}");
    }
    let _ = write!(
        text,
        "
userlist administrators
    user {STATS_USER} insecure-password {password}

# Asked many times a second by Kindling's watcher on this machine, and by nobody else.
frontend health
    mode http
    bind 127.0.0.1:{stats_port}
    maxconn {PAGE_CONNECTIONS}
    timeout http-request 5s
    no log
    monitor-uri {HEALTH_PATH}
    monitor fail if {{ nbsrv({HAPROXY_BACKEND}) lt 1 }}
    http-request deny

frontend statistics
    mode http
    bind {address}:{stats_port}
    maxconn {PAGE_CONNECTIONS}
    timeout http-request 5s
    option httplog
    option dontlog-normal
    http-request auth realm Kindling unless {{ http_auth(administrators) }}
    http-request use-service prometheus-exporter if {{ path /metrics }}
    http-request redirect location /status if {{ path / }}
    stats enable
    stats uri /status
    stats refresh 5s
    stats show-legends
    stats show-node {}
",
        spec.name
    );
    text
}

/// Puts a word in haproxy's strong quotes, inside which only the quote itself means something.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "'\\''"))
}
