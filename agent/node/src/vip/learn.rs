//! Keeps the local proxy's backends in sync with the cluster's API servers.
//!
//! The backends are the API servers in the role file and those that joined later. The watcher polls the cluster's list
//! of control plane nodes ([`host::api::control_planes`]) and saves the latest list on disk. It applies changes without
//! restarting the proxy.
//!
//! A server from the role file is dropped only after the cluster has listed it and then removed it. A server that is
//! unreachable or has not joined yet is kept. HAProxy sends no new connections to a server that is about to stop.

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use super::config::{List, Servers};
use super::{haproxy, nginx};
use host::api::control_planes;
use host::kube::{Credentials, Kube, KubeError, Server};
use host::linux::Linux;
use host::{Host, atomic};
use model::paths::LEARNED_SERVERS;
use model::ports::API_SERVER;
use model::role::types::{DnsName, ProxyKind};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// If no API server responds for this long, role file servers that the cluster had removed are used again.
const FALLBACK_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Learnt {
    named: List,
    /// Servers that the cluster listed earlier and no longer lists.
    removed: BTreeSet<DnsName>,
}

impl Learnt {
    /// Stores the cluster's list and returns whether it changed.
    ///
    /// An empty list is ignored, because a cluster always has a control plane node.
    pub fn hear(&mut self, named: List) -> bool {
        if named.is_empty() || named == self.named {
            return false;
        }
        self.removed.extend(self.named.keys().cloned());
        self.removed.retain(|name| !named.contains_key(name));
        self.named = named;
        true
    }

    /// Returns the API servers that the proxy should forward to.
    ///
    /// `given` holds the role file's servers. `silent` means that no server has responded for [`FALLBACK_AFTER`].
    pub fn servers(&self, given: &List, silent: bool) -> List {
        let stays = |name: &DnsName| silent || !self.removed.contains(name);
        let mut servers: List =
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

/// Polls the cluster's list and updates the proxy in an endless loop.
///
/// No failure here may terminate the process, because the same process manages the VIP.
pub fn run(given: &Servers, ca: &str) {
    let host = Linux::default();
    let mut learnt = Learnt::load();
    let mut clients: BTreeMap<Ipv4Addr, Kube> = BTreeMap::new();
    let mut answered = Instant::now();
    let mut turn = 0;
    let mut logged = String::new();
    let mut leaving = None;
    loop {
        let silent = answered.elapsed() > FALLBACK_AFTER;
        let servers = learnt.servers(&given.given, silent);
        let done = match given.proxy {
            ProxyKind::Haproxy => haproxy::lead_to(&servers, leaving.as_ref().filter(|_| !silent)),
            ProxyKind::Nginx => nginx::lead_to(&servers, &given.given, &host),
            ProxyKind::None => Ok(()),
        };
        // Log a repeated error once, not on every iteration.
        let error = done.err().map(|error| error.to_string()).unwrap_or_default();
        if !error.is_empty() && error != logged {
            log::warn!("cannot update the API server backends of {}: {error}", given.proxy);
        }
        logged = error;
        thread::sleep(POLL_INTERVAL.mul_f64(0.5 + host.random()));
        let Some(address) = servers.values().nth(turn % servers.len().max(1)).copied() else { continue };
        match fetch_control_planes(&mut clients, ca, address) {
            Ok(Some((list, leaves))) => {
                answered = Instant::now();
                leaving = leaves;
                if learnt.hear(list) {
                    let names: Vec<&str> = learnt.named.keys().map(DnsName::as_str).collect();
                    log::info!("the cluster's control plane nodes are {}", names.join(", "));
                    if let Err(error) = learnt.save() {
                        log::warn!("cannot write {LEARNED_SERVERS}: {error}");
                    }
                }
            }
            // The server responds but has no list: the cluster is bootstrapping, or an older Kindling created it.
            Ok(None) => answered = Instant::now(),
            Err(_) => {
                clients.remove(&address);
                turn += 1;
            }
        }
    }
}

fn fetch_control_planes(
    clients: &mut BTreeMap<Ipv4Addr, Kube>,
    ca: &str,
    address: Ipv4Addr,
) -> Result<Option<(List, Option<DnsName>)>, KubeError> {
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

    fn list(entries: &[(&str, u8)]) -> List {
        entries.iter().map(|(n, ip)| (n.parse().unwrap(), Ipv4Addr::new(10, 0, 0, *ip))).collect()
    }

    fn names(servers: &List) -> String {
        servers.keys().map(DnsName::as_str).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn joined_servers_are_added_and_removed_servers_are_dropped() {
        let given = list(&[("cp1", 1), ("cp2", 2), ("cp3", 3)]);
        let mut learnt = Learnt::default();
        assert!(learnt.hear(list(&[("cp1", 1)])));
        assert_eq!(names(&learnt.servers(&given, false)), "cp1 cp2 cp3", "the others have not joined yet");
        assert!(learnt.hear(list(&[("cp1", 1), ("cp2", 2), ("cp4", 4)])));
        assert_eq!(names(&learnt.servers(&given, false)), "cp1 cp2 cp3 cp4");
        assert!(learnt.hear(list(&[("cp2", 2), ("cp4", 4)])));
        assert_eq!(names(&learnt.servers(&given, false)), "cp2 cp3 cp4", "cp1 is no longer listed");
        assert!(!learnt.hear(list(&[("cp2", 2), ("cp4", 4)])));
        assert!(!learnt.hear(List::new()), "a cluster always has a control plane node");
        assert!(learnt.hear(list(&[("cp1", 1), ("cp2", 2)])));
        assert_eq!(names(&learnt.servers(&given, false)), "cp1 cp2 cp3", "cp1 is back, cp4 left");
    }

    #[test]
    fn all_role_file_servers_are_used_if_no_server_responds() {
        let given = list(&[("cp1", 1), ("cp2", 2)]);
        let mut learnt = Learnt::default();
        learnt.hear(given.clone());
        learnt.hear(list(&[("cp2", 2)]));
        assert_eq!(names(&learnt.servers(&given, false)), "cp2");
        assert_eq!(names(&learnt.servers(&given, true)), "cp1 cp2");
    }

    #[test]
    fn cluster_address_overrides_role_file_address() {
        let given = list(&[("cp1", 1)]);
        let mut learnt = Learnt::default();
        learnt.hear(list(&[("cp1", 9)]));
        assert_eq!(learnt.servers(&given, false), list(&[("cp1", 9)]));
    }
}
