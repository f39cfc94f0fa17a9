//! /etc/keepalived/keepalived.conf (keepalived.conf(5)).

use std::fmt::Write;

use super::WRITTEN_BY;
use crate::paths::{FIFO, WEIGHT_FILE};
use crate::role::NodeSpec;

/// The points by which a failed check lowers a machine's priority: more than the largest bonus and the spread of the
/// priorities, so that a healthy machine always wins. Far from -254, which would mean FAULT: one machine must hold
/// the VIP even when no API server answers, or no cluster could be formed.
pub const PENALTY: i32 = 90;

/// The configuration of keepalived for the VIP on `interface`, empty where the VIP may not live on this node. Nothing
/// in it is secret.
///
/// Only VRRP version 3 (RFC 5798) has advertisements below a second. It has no authentication: instead adverts are
/// taken from the peers' addresses only, and only with a TTL that no router has touched.
pub fn keepalived(spec: &NodeSpec, interface: &str) -> String {
    let (Some(vrrp), Some(vip)) = (spec.vrrp(), spec.endpoint.vip) else { return String::new() };
    let mut text = format!(
        "{WRITTEN_BY}
global_defs {{
    router_id {name}
    # It has adverts below a second and no authentication (RFC 5798, section 9).
    vrrp_version 3
    # A busy machine must not miss its own adverts, nor the others', or two hold the VIP for a moment. Where
    # real time is not to be had, the nice value is what remains.
    vrrp_rt_priority 10
    # The limit of 10 ms that comes with it kills keepalived on a busy machine; in microseconds.
    vrrp_rlimit_rttime 1000000
    vrrp_priority -20
    # No script is run; without this line keepalived misses the user that it would run it as.
    script_user root
",
        name = spec.name
    );
    if spec.shares_vip() {
        let _ = write!(
            text,
            "    # Tells Kindling's watcher (kindling-watcher.service) who holds the VIP.
    vrrp_notify_fifo {FIFO}
}}

# What the watcher adds to the priority: a penalty where the check fails, a bonus where the VIP is.
# The watcher creates the file. Do not let keepalived initialize it: 2.2.8 would overwrite it at every start.
track_file watcher {{
    file {WEIGHT_FILE}
    weight 1
"
        );
    }
    let _ = write!(
        text,
        "}}

vrrp_instance {cluster} {{
    # No machine claims the VIP before it has listened for the others.
    state BACKUP
    interface {interface}
    virtual_router_id {vrid}
    priority {priority}
    advert_int {advert}
    # Switches and neighbours learn the VIP's new place at once, and again in case they missed it or heard
    # a machine that had slept.
    garp_master_delay 1
    garp_lower_prio_delay 1
    garp_master_refresh 60
",
        cluster = spec.cluster,
        vrid = vrrp.settings.vrid,
        priority = vrrp.priority,
        advert = seconds(vrrp.settings.advert_ms),
    );
    // A single holder has no peer to send to; without peers keepalived multicasts, which no other machine reads.
    if !vrrp.peers.is_empty() {
        let _ = write!(
            text,
            "    unicast_src_ip {}\n    unicast_ttl 255\n    check_unicast_src\n    unicast_peer {{\n",
            spec.address()
        );
        for peer in &vrrp.peers {
            let _ = writeln!(text, "        {peer} min_ttl 255");
        }
        text.push_str("    }\n");
    }
    if spec.shares_vip() {
        text.push_str("    track_file {\n        watcher\n    }\n");
    }
    let _ = write!(
        text,
        "    virtual_ipaddress {{
        # /32: never the source address of what this machine sends.
        {vip}/32 dev {interface}
    }}
}}
"
    );
    text
}

/// Seconds with hundredths, as `advert_int` of VRRP version 3 has them.
fn seconds(ms: u32) -> String {
    let hundredths = (ms / 10).max(1);
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}
