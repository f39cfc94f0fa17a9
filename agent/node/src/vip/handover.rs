//! Takes over the VIP of an adopted cluster from the operator's previous keepalived.
//!
//! The two cannot hold one election, because their VRRP versions, VRIDs and passwords differ. This node therefore stands by
//! while any host outside its own VRRP group responds to ARP requests for the VIP. It does so again if such a host returns.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use serde::Deserialize;

use host::link::{Advert, Heard, Link};
use model::role::types::MacAddress;

/// The weight that puts keepalived into the FAULT state, in which it never claims the VIP.
pub const STANDBY_WEIGHT: i32 = -254;
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// With keepalived's default `advert_int`, an old backup takes over within four seconds (RFC 3768, section 6.1).
const WAIT_AFTER_FAILURE: Duration = Duration::from_millis(4250);
/// After the master has resigned, an old backup waits only for its skew time, which is below one second.
const WAIT_AFTER_RESIGNATION: Duration = Duration::from_millis(1250);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    pub vip: Ipv4Addr,
    /// This node's address.
    pub address: Ipv4Addr,
    pub vrid: u8,
    pub advert_ms: u32,
}

/// Decides whether this node stands by. All times are measured from the start of the watcher.
struct Handover {
    settings: Settings,
    standby_until: Duration,
    /// Until this time, one owner of the VIP is taken to be the peer that has sent the last advertisement.
    peer_until: Duration,
}

impl Handover {
    /// `owners` lists the other hosts that claim the VIP. Returns whether one of them is outside this node's group.
    fn observe(&mut self, now: Duration, owners: &[MacAddress], heard: &Heard) -> bool {
        let Settings { address, vrid, advert_ms, .. } = self.settings;
        // A peer that does not list this node sends it nothing, and must be left alone too.
        let is_of_peer = |it: &Advert| (it.to, it.version, it.vrid) == (address, 3, vrid);
        if heard.adverts.iter().any(is_of_peer) {
            self.peer_until = now + Duration::from_millis(advert_ms.into()) * 3 + PROBE_INTERVAL;
        }
        let is_foreign = owners.len() > usize::from(now < self.peer_until);
        if is_foreign {
            self.standby_until = now + WAIT_AFTER_FAILURE;
        }
        if heard.has_resigned {
            self.standby_until = self.standby_until.min(now + WAIT_AFTER_RESIGNATION);
        }
        is_foreign
    }
}

/// Probes the VIP in an endless loop, and calls `report` whenever the decision to stand by changes.
pub fn run(settings: Settings, link: &Link, mut stands_by: bool, report: impl Fn(bool)) {
    let standby_until = if stands_by { WAIT_AFTER_FAILURE } else { Duration::ZERO };
    let (mut handover, start) =
        (Handover { settings, standby_until, peer_until: Duration::ZERO }, Instant::now());
    let mut announcements = 0u32;
    loop {
        let mut heard = Heard::default();
        if let Err(error) = link.ask(&[settings.vip], PROBE_INTERVAL, &mut heard) {
            log::warn!("cannot find the owner of VIP {}: {error}", settings.vip);
            std::thread::sleep(Duration::from_secs(1));
            handover.standby_until = start.elapsed() + WAIT_AFTER_FAILURE;
        }
        let owners =
            heard.owners.iter().filter(|(address, mac)| *address == settings.vip && *mac != link.mac);
        let (owners, now) = (Vec::from_iter(owners.map(|(_, mac)| *mac)), start.elapsed());
        let is_foreign = handover.observe(now, &owners, &heard);
        if stands_by != (now < handover.standby_until) {
            stands_by = !stands_by;
            report(stands_by);
            announcements = if stands_by { 4 } else { 0 };
            log::info!(
                "a host outside this node's VRRP group {} the VIP",
                if stands_by { "owns" } else { "no longer owns" }
            );
        }
        // An old owner that was only paused does not announce the VIP again, so the neighbours would keep this node's address.
        if let (true, 1.., [owner]) = (is_foreign, announcements, &owners[..]) {
            announcements -= 1;
            if let Err(error) = link.announce(settings.vip, *owner) {
                log::warn!("cannot announce the owner of VIP {}: {error}", settings.vip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 107);
    const PEER: Advert = Advert { from: Ipv4Addr::new(10, 0, 0, 108), to: OWN, version: 3, vrid: 7 };

    /// Each round is the number of other owners, the advertisements, and whether a master resigns.
    fn standby_ends_ms(rounds: &[(u8, &[Advert], bool)]) -> u128 {
        let settings = Settings { vip: Ipv4Addr::new(10, 0, 0, 10), address: OWN, vrid: 7, advert_ms: 1000 };
        let mut handover = Handover { settings, standby_until: Duration::ZERO, peer_until: Duration::ZERO };
        for (n, (owners, adverts, has_resigned)) in (0..).zip(rounds) {
            let heard = Heard { owners: Vec::new(), adverts: adverts.to_vec(), has_resigned: *has_resigned };
            handover.observe(
                PROBE_INTERVAL * n,
                &Vec::from_iter((0..*owners).map(|it| MacAddress([it; 6]))),
                &heard,
            );
        }
        handover.standby_until.as_millis()
    }

    #[test]
    fn old_backup_gets_the_time_to_take_over() {
        assert_eq!(standby_ends_ms(&[(1, &[], false), (0, &[], false)]), 4250);
        assert_eq!(standby_ends_ms(&[(1, &[], false), (1, &[], true)]), 1500);
        assert_eq!(standby_ends_ms(&[(1, &[], true), (0, &[], false), (1, &[], false)]), 4750);
    }

    #[test]
    fn peer_that_advertises_is_no_foreign_owner() {
        assert_eq!(standby_ends_ms(&[(1, &[PEER], false), (1, &[], false)]), 0);
        assert_eq!(standby_ends_ms(&[(2, &[PEER], false)]), 4250);
    }

    #[test]
    fn other_advertisements_do_not_explain_an_owner() {
        for advert in [
            Advert { version: 2, ..PEER },
            Advert { vrid: 8, ..PEER },
            Advert { to: Ipv4Addr::new(224, 0, 0, 18), ..PEER },
            Advert { to: Ipv4Addr::new(10, 0, 0, 109), ..PEER },
            Advert { from: OWN, to: PEER.from, ..PEER },
        ] {
            assert_eq!(standby_ends_ms(&[(1, &[advert], false)]), 4250, "{advert:?}");
        }
    }
}
