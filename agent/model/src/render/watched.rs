//! /etc/kindling/watcher.toml: what the watcher (`node::watcher`) checks and learns.

use std::fmt::Write;

use super::WRITTEN_BY;
use crate::ports::API_SERVER;
use crate::role::NodeSpec;

/// The configuration of the watcher, with nothing secret in it. `None` where the watcher would have nothing to do: no
/// other machine may hold the VIP, and there is no proxy that could learn of later API servers.
pub fn watched(spec: &NodeSpec) -> Option<String> {
    let vrrp = spec.vrrp()?;
    let servers = spec.proxy().map(|proxy| {
        let mut text = format!(
            "\n# The API servers of the role file; those that come later the cluster names.\n\
             [servers]\nproxy = \"{}\"\n[servers.given]\n",
            spec.endpoint.proxy
        );
        for (name, address) in &proxy.servers {
            let _ = writeln!(text, "\"{name}\" = \"{address}\"");
        }
        text
    });
    if !spec.shares_vip() {
        return servers.map(|servers| format!("{WRITTEN_BY}{}", servers.trim_start()));
    }
    let (why, check, address) = match spec.proxy() {
        Some(proxy) => (
            "The proxy answers by itself: a process that is there but frozen does not pass.",
            "proxy",
            format!("127.0.0.1:{}", proxy.stats_port),
        ),
        None => (
            "The VIP leads to this machine's own API server, so only that counts.",
            "api-server",
            format!("{}:{API_SERVER}", spec.address()),
        ),
    };
    let servers = servers.unwrap_or_default();
    let handover = spec.endpoint.vip.filter(|_| spec.adopted).map(|vip| {
        let (own, vrid, advert_ms) = (spec.address(), vrrp.settings.vrid, vrrp.settings.advert_ms);
        format!(
            "\n# This node leaves the VIP to the previous keepalived of the adopted cluster.\n\
             [handover]\nvip = \"{vip}\"\naddress = \"{own}\"\nvrid = {vrid}\nadvert_ms = {advert_ms}\n"
        )
    });
    let handover = handover.unwrap_or_default();
    Some(format!("{WRITTEN_BY}# {why}\ncheck = \"{check}\"\naddress = \"{address}\"\n{servers}{handover}"))
}
