//! Tells the coordinator that a node has acted on an announcement, so that the coordinator need not wait any longer.
//!
//! The coordinator announces that an API server will stop, or that all API servers will pause. It then polls the control
//! plane nodes and the load balancers on the port [`UPGRADE`]. The responses are not authenticated: a forged one only
//! shortens the wait, which can cost a few requests.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::system::{haproxy, vip_state};
use host::{Host, readable_text};
use model::paths::ROLLOUT_PAUSE;
use model::ports::UPGRADE;
use model::role::NodeSpec;
use model::role::types::{DnsName, ProxyKind};

/// The name of the announced node follows this path.
pub const PATH: &str = "/acknowledgement/";
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Acknowledgement {
    /// Whether this node's proxy has nothing left to do before the announced API server stops.
    has_shifted: bool,
    has_vip: bool,
    pause_at: Option<f64>,
}

impl Acknowledgement {
    pub fn of_this_node(host: &dyn Host, spec: &NodeSpec, leaving: &DnsName) -> Self {
        // Only HAProxy acts on an announcement.
        let has_haproxy = spec.proxy().is_some() && spec.endpoint.proxy == ProxyKind::Haproxy;
        Self {
            has_shifted: !has_haproxy || haproxy::has_shifted_from(leaving).unwrap_or(false),
            has_vip: vip_state::owns_vip(spec),
            pause_at: readable_text(host, ROLLOUT_PAUSE).and_then(|text| text.parse().ok()),
        }
    }
}

pub struct Announcement<'a> {
    pub node: &'a str,
    /// Whether the proxies must stop routing to the API server of `node`.
    pub is_leaving: bool,
    /// When the API servers must pause for an etcd leadership transfer.
    pub pause_at: Option<f64>,
    pub control_planes: Vec<Ipv4Addr>,
    pub load_balancers: Vec<Ipv4Addr>,
    /// Whether the cluster's endpoint is HAProxy.
    pub has_haproxy: bool,
}

impl Announcement<'_> {
    /// Returns whether every node has acknowledged before `deadline`, a monotonic time. An agent of release 0.4.0 or earlier
    /// never acknowledges.
    pub fn wait(&self, host: &dyn Host, deadline: Duration) -> bool {
        self.wait_with(host, deadline, &|address| {
            let url = format!("http://{}{PATH}{}", SocketAddr::from((address, UPGRADE)), self.node);
            serde_json::from_str(&host.read_url(&url, REQUEST_TIMEOUT).ok()?).ok()
        })
    }

    fn wait_with(
        &self,
        host: &dyn Host,
        deadline: Duration,
        request: &dyn Fn(Ipv4Addr) -> Option<Acknowledgement>,
    ) -> bool {
        let balancers = self.load_balancers.iter().filter(|_| self.is_leaving);
        let mut has_reached_vip = false;
        for address in self.control_planes.iter().chain(balancers) {
            loop {
                if host.now() >= deadline {
                    log::info!("{address} has not acknowledged the announcement for {}", self.node);
                    return false;
                }
                if let Some(response) = request(*address).filter(|it| self.is_acknowledged(*address, it)) {
                    has_reached_vip |= response.has_vip;
                    break;
                }
                host.sleep(POLL_INTERVAL);
            }
        }
        // A rollout can omit load balancers. The one that matters most owns the VIP.
        has_reached_vip || !(self.is_leaving && self.has_haproxy)
    }

    fn is_acknowledged(&self, address: Ipv4Addr, response: &Acknowledgement) -> bool {
        // JSON does not keep the last digits of a time.
        let is_waiting = |at: f64| response.pause_at.is_some_and(|seen| (seen - at).abs() < 0.001);
        (response.has_shifted || !self.is_leaving)
            && (!self.control_planes.contains(&address) || self.pause_at.is_none_or(is_waiting))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::fake::Fake;

    const PLANE: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
    const BALANCER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);
    const DONE: Acknowledgement = Acknowledgement { has_shifted: true, has_vip: true, pause_at: Some(9.0) };

    /// Returns the seconds until all nodes have acknowledged. `early` is the response of `slow` for the first two seconds.
    fn seconds(
        slow: Ipv4Addr,
        early: Option<Acknowledgement>,
        later: Option<Acknowledgement>,
    ) -> Option<u64> {
        let announcement = Announcement {
            node: "cp1",
            is_leaving: true,
            pause_at: Some(9.0),
            control_planes: vec![PLANE],
            load_balancers: vec![BALANCER],
            has_haproxy: true,
        };
        let host = Fake::new();
        let start = host.now();
        let request = |address| match address == slow {
            true if host.now() - start < Duration::from_secs(2) => early,
            true => later,
            false => Some(Acknowledgement { has_vip: false, ..DONE }),
        };
        let is_acknowledged = announcement.wait_with(&host, start + Duration::from_secs(8), &request);
        is_acknowledged.then(|| (host.now() - start).as_secs())
    }

    #[test]
    fn wait_ends_with_the_last_acknowledgement() {
        for (slow, early, expected) in [
            (BALANCER, Some(Acknowledgement { pause_at: None, ..DONE }), 0),
            (BALANCER, Some(Acknowledgement { has_shifted: false, ..DONE }), 2),
            (PLANE, Some(Acknowledgement { pause_at: Some(1.0), ..DONE }), 2),
            (PLANE, None, 2),
        ] {
            assert_eq!(seconds(slow, early, Some(DONE)), Some(expected), "{slow}: {early:?}");
        }
    }

    #[test]
    fn old_agent_or_unknown_vip_owner_is_no_acknowledgement() {
        for response in [None, Some(Acknowledgement { has_vip: false, ..DONE })] {
            assert_eq!(seconds(BALANCER, response, response), None);
        }
    }
}
