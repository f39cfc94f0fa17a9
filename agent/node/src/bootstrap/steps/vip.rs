//! Checks that the VIP is free before keepalived first claims it.
//!
//! The check fails if a host outside the cluster owns the VIP, or if another VRRP group uses the same VRID.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::files;
use crate::system::systemd;
use host::error::StepError;
use host::link::{Advert, Heard};
use host::{exists, read_text};
use model::paths::{VRRP_WAITS, unit};
use model::role::types::{MacAddress, Vrid};

#[derive(Debug, Clone, PartialEq)]
pub struct VipFree {
    pub interface: String,
    pub address: Ipv4Addr,
    pub vip: Ipv4Addr,
    pub vrid: Vrid,
    /// The addresses of this node's VRRP peers: the other nodes that are configured to share the VIP.
    pub peers: Vec<Ipv4Addr>,
}

/// Whether the current VIP owner lists this node as a VRRP peer.
#[derive(Debug, PartialEq, Eq)]
enum PeerStatus {
    Listed,
    NotListed,
    /// No node owns the VIP, so there is no peer list to check.
    NoVipOwner,
}

impl VipFree {
    /// Determines whether the VIP owner lists this node as a VRRP peer. `heard` contains the ARP replies and VRRP
    /// advertisements that this node received.
    ///
    /// The VIP owner sends its advertisements by unicast, and only to the peers in its keepalived configuration. If
    /// such an advertisement has this node's address, the owner therefore lists this node. An owner without any peers
    /// uses multicast instead.
    ///
    /// A node that is not listed must not start keepalived. That node and the VIP owner would both claim the VIP,
    /// because the owner ignores advertisements from unlisted nodes.
    fn peer_status(&self, heard: &Heard) -> PeerStatus {
        let is_from_peer = |advert: &Advert| {
            advert.to == self.address && advert.vrid == self.vrid.0 && self.peers.contains(&advert.from)
        };
        if heard.adverts.iter().any(is_from_peer) {
            return PeerStatus::Listed;
        }
        let has_owner = heard.owners.iter().any(|(address, _)| *address == self.vip);
        if has_owner { PeerStatus::NotListed } else { PeerStatus::NoVipOwner }
    }

    /// The addresses to probe with ARP: the VIP and the address of each VRRP peer. If the VIP and a peer's address
    /// resolve to the same MAC address, that peer owns the VIP.
    pub fn addresses(&self) -> Vec<Ipv4Addr> {
        [self.vip].into_iter().chain(self.peers.iter().copied()).collect()
    }

    fn validate(&self, heard: &Heard) -> Result<(), StepError> {
        let ours: BTreeSet<MacAddress> = heard
            .owners
            .iter()
            .filter(|(address, _)| self.peers.contains(address))
            .map(|(_, mac)| *mac)
            .collect();
        let owners: Vec<String> = heard
            .owners
            .iter()
            .filter(|(address, mac)| *address == self.vip && !ours.contains(mac))
            .map(|(_, mac)| mac.to_string())
            .collect();
        if !owners.is_empty() {
            return Err(StepError::transient(
                format!(
                    "VIP {} is already in use by {} on {}; that MAC address does not belong to any of this cluster's VRRP peers",
                    self.vip,
                    owners.join(" and "),
                    self.interface
                ),
                "change the IP address of the host that is using the VIP; the agent retries until the VIP is free. To use another VIP instead, set `vip` in cluster.toml, run `kindling render` and boot the nodes with the new seeds",
            ));
        }
        let foreign_senders: Vec<String> = heard
            .adverts
            .iter()
            .filter(|advert| advert.vrid == self.vrid.0 && !self.peers.contains(&advert.from))
            .map(|advert| format!("{} (version {})", advert.from, advert.version))
            .collect();
        if !foreign_senders.is_empty() {
            return Err(StepError::transient(
                format!(
                    "another VRRP group on {} is using this cluster's VRID {}: {}",
                    self.interface,
                    self.vrid,
                    foreign_senders.join(", ")
                ),
                "set a different `vrid` under [vrrp] in cluster.toml and run `kindling render` again. Alternatively, change the VRID of the conflicting VRRP group. The agent retries until the conflict is resolved",
            ));
        }
        Ok(())
    }
}

impl Reconcile for VipFree {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        // Skip the check if keepalived is running, because this node may already own the VIP. After a reboot,
        // systemd starts keepalived before this step.
        let state = systemd::active_state(cx.host, unit::KEEPALIVED);
        if matches!(state.as_str(), "active" | "activating" | "reloading") {
            return Ok(CheckResult::Matches(Some("keepalived is already running".into())));
        }
        let heard = cx.host.ask_link(&self.interface, &self.addresses()).map_err(|error| {
            StepError::transient(
                format!(
                    "cannot probe the network on interface {} to find the owner of VIP {}: {error}",
                    self.interface, self.vip
                ),
                "check that the network link is up and that the agent runs as root",
            )
        })?;
        self.validate(&heard)?;
        let waits = read_text(cx.host, VRRP_WAITS)?;
        Ok(match (self.peer_status(&heard), waits) {
            (PeerStatus::NotListed, None) => {
                CheckResult::Differs("the VIP owner does not list this node as a VRRP peer".into())
            }
            (PeerStatus::Listed, Some(_)) => {
                CheckResult::Differs("the VIP owner now lists this node as a VRRP peer".into())
            }
            (_, Some(why)) => CheckResult::Matches(Some(why.trim().to_owned())),
            (_, None) => CheckResult::matches(),
        })
    }

    /// Blocks or unblocks the start of keepalived, by creating or removing the [`VRRP_WAITS`] marker file.
    ///
    /// keepalived is blocked until the VIP owner lists this node as a VRRP peer.
    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let path = Path::new(VRRP_WAITS);
        if exists(cx.host, VRRP_WAITS)? {
            files::remove(cx.host, path)?;
            return Ok(Some("the VIP owner now lists this node as a VRRP peer".into()));
        }
        let why = format!(
            "one of the VRRP peers ({}) owns VIP {} but sends no VRRP advertisements to this node, so this node \
             cannot take over the VIP. The owner's seed was rendered before this node was added to cluster.toml. \
             Run `kindling apply`, then `kindling node restart kindling NODE` for this node\n",
            self.peers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
            self.vip
        );
        cx.host.write(path, why.as_bytes(), 0o644).map_err(|e| StepError::file("write", path, &e))?;
        Ok(Some(why.trim().to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VIP: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 10);
    const OWN: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 107);
    const PEER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 108);
    const PEERS_MAC: MacAddress = MacAddress([0x52, 0x54, 0, 0, 0, 8]);
    const FOREIGN_MAC: MacAddress = MacAddress([0x52, 0x54, 0, 0, 0, 0x66]);

    fn validate(owners: &[(Ipv4Addr, MacAddress)], adverts: &[Advert]) -> Result<(), StepError> {
        let step =
            VipFree { interface: "eth0".into(), address: OWN, vip: VIP, vrid: Vrid(66), peers: vec![PEER] };
        step.validate(&Heard { owners: owners.to_vec(), adverts: adverts.to_vec(), has_resigned: false })
    }

    fn advert(last: u8, vrid: u8) -> Advert {
        Advert { from: Ipv4Addr::new(10, 0, 0, last), to: OWN, version: 2, vrid }
    }

    #[test]
    fn peer_may_own_the_vip_and_advertise() {
        assert_eq!(validate(&[(VIP, PEERS_MAC), (PEER, PEERS_MAC)], &[advert(108, 66)]), Ok(()));
    }

    #[test]
    fn vip_owner_without_us_as_peer_is_detected() {
        let step =
            VipFree { interface: "eth0".into(), address: OWN, vip: VIP, vrid: Vrid(66), peers: vec![PEER] };
        let peer_status = |owners: &[(Ipv4Addr, MacAddress)], adverts: &[Advert]| {
            step.peer_status(&Heard {
                owners: owners.to_vec(),
                adverts: adverts.to_vec(),
                has_resigned: false,
            })
        };
        let held = [(VIP, PEERS_MAC), (PEER, PEERS_MAC)];
        assert_eq!(peer_status(&held, &[advert(108, 66)]), PeerStatus::Listed);
        assert_eq!(peer_status(&held, &[advert(108, 67)]), PeerStatus::NotListed);
        // The multicast group, and the node that this one replaces.
        for to in [Ipv4Addr::new(224, 0, 0, 18), Ipv4Addr::new(10, 0, 0, 103)] {
            assert_eq!(peer_status(&held, &[Advert { to, ..advert(108, 66) }]), PeerStatus::NotListed);
        }
        assert_eq!(peer_status(&held, &[]), PeerStatus::NotListed);
        assert_eq!(peer_status(&[(PEER, PEERS_MAC)], &[]), PeerStatus::NoVipOwner);
    }

    #[test]
    fn vrrp_groups_with_other_vrids_are_ignored() {
        assert_eq!(validate(&[(Ipv4Addr::new(10, 0, 0, 9), FOREIGN_MAC)], &[advert(66, 67)]), Ok(()));
    }

    #[test]
    fn foreign_vip_owner_is_reported_by_mac_address() {
        let error = validate(&[(VIP, FOREIGN_MAC), (PEER, PEERS_MAC)], &[]).unwrap_err();
        assert!(error.cause.contains("10.0.0.10 is already in use by 52:54:00:00:00:66 on eth0"), "{error}");
        assert!(error.retry);
    }

    #[test]
    fn foreign_vrrp_group_is_reported_by_ip_address() {
        let error = validate(&[], &[advert(66, 66)]).unwrap_err();
        assert!(error.cause.contains("VRID 66: 10.0.0.66 (version 2)"), "{error}");
        assert!(error.retry);
    }
}
