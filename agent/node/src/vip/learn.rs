//! Keeps the backends of this node's API server proxy (HAProxy or nginx) in sync with the cluster's API servers,
//! without restarting the proxy.
//!
//! The initial backends are the API servers in the role file. The cluster lists its control plane nodes in a ConfigMap
//! ([`host::api::control_planes`]). This module polls that list, saves it on disk, and updates the backends:
//!
//! - An API server that is in the list but not in the role file is added.
//! - An API server from the role file is removed only if it was once in the list and is no longer there. A server that
//!   is merely unreachable, or has not joined the cluster yet, is kept.
//! - If the list marks an API server as about to stop, HAProxy sends no new connections to that server.

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use super::config::{ApiServers, Servers};
use super::nginx;
use crate::system::haproxy;
use host::api::control_planes;
use host::kube::{Credentials, Kube, KubeError, Server};
use host::linux::Linux;
use host::{Host, atomic};
use model::paths::LEARNED_SERVERS;
use model::ports::API_SERVER;
use model::role::types::{DnsName, ProxyKind};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// If no API server responds for this long, every API server in the role file becomes a proxy backend again, even one
/// that was removed from the cluster.
const FALLBACK_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LearnedServers {
    /// The latest list of control plane nodes that was read from the cluster.
    named: ApiServers,
    /// The API servers that have been removed from the cluster's list of control plane nodes.
    removed: BTreeSet<DnsName>,
}

impl LearnedServers {
    /// Stores the latest list of control plane nodes, and returns whether it differs from the previous list.
    ///
    /// An empty list is ignored, because a cluster always has a control plane node.
    pub fn update(&mut self, named: ApiServers) -> bool {
        if named.is_empty() || named == self.named {
            return false;
        }
        self.removed.extend(self.named.keys().cloned());
        self.removed.retain(|name| !named.contains_key(name));
        self.named = named;
        true
    }

    /// Returns the API servers that this node's API server proxy should forward to.
    ///
    /// `given` holds the API servers in the role file. Those that were removed from the cluster are left out, unless
    /// `fallback` is set. The caller sets `fallback` if no API server has responded for [`FALLBACK_AFTER`].
    pub fn servers(&self, given: &ApiServers, fallback: bool) -> ApiServers {
        let stays = |name: &DnsName| fallback || !self.removed.contains(name);
        let mut servers: ApiServers =
            given.iter().filter(|(name, _)| stays(name)).map(|(n, ip)| (n.clone(), *ip)).collect();
        servers.extend(self.named.iter().map(|(name, ip)| (name.clone(), *ip)));
        servers
    }

    fn load() -> Self {
        let saved = fs::read(LEARNED_SERVERS).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        saved.unwrap_or_default()
    }

    fn save(&self) -> io::Result<()> {
        let text = serde_json::to_vec_pretty(self).map_err(io::Error::other)?;
        atomic::write(Path::new(LEARNED_SERVERS), &text, 0o644)
    }
}

/// Polls the cluster's list of control plane nodes and updates the backends of this node's API server proxy, in an
/// endless loop.
///
/// An error in this loop must never terminate the process, because the same process also controls VIP failover.
pub fn run(given: &Servers, ca: &str) {
    let host = Linux::default();
    let mut learned = LearnedServers::load();
    let mut clients: BTreeMap<Ipv4Addr, Kube> = BTreeMap::new();
    let mut last_response = Instant::now();
    let mut server_index = 0;
    let mut logged = String::new();
    let mut leaving = None;
    loop {
        let fallback = last_response.elapsed() > FALLBACK_AFTER;
        let servers = learned.servers(&given.configured, fallback);
        let done = match given.proxy {
            ProxyKind::Haproxy => haproxy::update_backend(&servers, leaving.as_ref().filter(|_| !fallback)),
            ProxyKind::Nginx => nginx::update_backend(&servers, &given.configured, &host),
            ProxyKind::None => Ok(()),
        };
        // Log a repeated error once, not on every iteration.
        let error = done.err().map(|error| error.to_string()).unwrap_or_default();
        if !error.is_empty() && error != logged {
            log::warn!("cannot update the API server backends of {}: {error}", given.proxy);
        }
        logged = error;
        thread::sleep(POLL_INTERVAL.mul_f64(0.5 + host.random()));
        let Some(address) = servers.values().nth(server_index % servers.len().max(1)).copied() else {
            continue;
        };
        match fetch_control_planes(&mut clients, ca, address) {
            Ok(Some((list, leaves))) => {
                last_response = Instant::now();
                leaving = leaves;
                if learned.update(list) {
                    let names: Vec<&str> = learned.named.keys().map(DnsName::as_str).collect();
                    log::info!("the cluster's control plane nodes are {}", names.join(", "));
                    if let Err(error) = learned.save() {
                        log::warn!("cannot write {LEARNED_SERVERS}: {error}");
                    }
                }
            }
            // The server responds but has no list: the cluster is bootstrapping, or an older Kindling created it.
            Ok(None) => last_response = Instant::now(),
            Err(_) => {
                clients.remove(&address);
                server_index += 1;
            }
        }
    }
}

pub(super) fn fetch_control_planes(
    clients: &mut BTreeMap<Ipv4Addr, Kube>,
    ca: &str,
    address: Ipv4Addr,
) -> Result<Option<(ApiServers, Option<DnsName>)>, KubeError> {
    let kube = match clients.entry(address) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(place) => {
            let server = Server::at(ca, address, API_SERVER);
            place.insert(Kube::new(server, Credentials::Anonymous, REQUEST_TIMEOUT)?)
        }
    };
    match control_planes::find(&*kube) {
        Ok(map) => Ok(map.map(|map| (control_planes::read(&map), control_planes::leaving(&map)))),
        Err(error) if error.is_denied() => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(entries: &[(&str, u8)]) -> ApiServers {
        entries.iter().map(|(n, ip)| (n.parse().unwrap(), Ipv4Addr::new(10, 0, 0, *ip))).collect()
    }

    fn names(servers: &ApiServers) -> String {
        servers.keys().map(DnsName::as_str).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn joined_servers_are_added_and_removed_servers_are_dropped() {
        let given = list(&[("cp1", 1), ("cp2", 2), ("cp3", 3)]);
        let mut learned = LearnedServers::default();
        assert!(learned.update(list(&[("cp1", 1)])));
        assert_eq!(names(&learned.servers(&given, false)), "cp1 cp2 cp3", "the others have not joined yet");
        assert!(learned.update(list(&[("cp1", 1), ("cp2", 2), ("cp4", 4)])));
        assert_eq!(names(&learned.servers(&given, false)), "cp1 cp2 cp3 cp4");
        assert!(learned.update(list(&[("cp2", 2), ("cp4", 4)])));
        assert_eq!(names(&learned.servers(&given, false)), "cp2 cp3 cp4", "cp1 is no longer listed");
        assert!(!learned.update(list(&[("cp2", 2), ("cp4", 4)])));
        assert!(!learned.update(ApiServers::new()), "a cluster always has a control plane node");
        assert!(learned.update(list(&[("cp1", 1), ("cp2", 2)])));
        assert_eq!(names(&learned.servers(&given, false)), "cp1 cp2 cp3", "cp1 is back, cp4 left");
    }

    #[test]
    fn all_role_file_servers_are_used_if_no_server_responds() {
        let given = list(&[("cp1", 1), ("cp2", 2)]);
        let mut learned = LearnedServers::default();
        learned.update(given.clone());
        learned.update(list(&[("cp2", 2)]));
        assert_eq!(names(&learned.servers(&given, false)), "cp2");
        assert_eq!(names(&learned.servers(&given, true)), "cp1 cp2");
    }

    #[test]
    fn cluster_address_overrides_role_file_address() {
        let given = list(&[("cp1", 1)]);
        let mut learned = LearnedServers::default();
        learned.update(list(&[("cp1", 9)]));
        assert_eq!(learned.servers(&given, false), list(&[("cp1", 9)]));
    }
}
