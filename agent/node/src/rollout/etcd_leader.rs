//! Etcd's leader is another member before its own machine's stops.
//!
//! While the leader changes, a write that another member passes on to the old one is dropped without a word (`ErrProposalDropped` in
//! <https://github.com/etcd-io/raft/blob/main/raft.go>), and who wrote it hears of it after seven seconds. So nobody writes in that
//! instant: all API servers stand still for half a second, and their clients wait that long.

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::system::api::log_wait;
use host::Host;
use host::api::admin_client::AdminClient;
use host::api::etcd::Etcd;
use host::api::lease::Lock;
use host::api::upgrade::{PATH, UpgradeState, schedule_pause};
use host::error::StepError;
use host::kube::{KubeError, Method};
use model::role::components::Component;
use model::role::{ControlPlaneRole, NodeSpec};

/// The time for which API servers stand still; the leader changes in its middle.
const STILL: Duration = Duration::from_millis(600);
/// Seconds ahead of it that a control plane waits for the moment; one that is further away is another day's.
const AHEAD: f64 = 30.0;

/// The member at this address leads the others, and another one is to.
pub struct Change<'a> {
    host: &'a dyn Host,
    etcd: Etcd<'a>,
    leader: Ipv4Addr,
    next: u64,
    at: f64,
}

impl<'a> Change<'a> {
    /// Tells all control planes when the leader changes: `notice` from now. Nothing is to be changed where the member at `leader` does not
    /// lead, or is the only one. `next`: who is to lead, where it has a member.
    pub fn announce(
        client: &AdminClient<'a>,
        role: &ControlPlaneRole,
        leader: Ipv4Addr,
        next: Ipv4Addr,
        notice: Duration,
    ) -> Result<Option<Self>, StepError> {
        let host = client.host();
        let etcd = Etcd::of_control_plane(host, role)?;
        let announced = || -> Result<_, KubeError> {
            // One that does not answer leads nobody, and its machine must be able to go on.
            if !etcd.leads(leader).unwrap_or(false) {
                return Ok(None);
            }
            let members = etcd.members(leader)?;
            let others = members.iter().filter(|it| !it.is_at(leader) && it.started && !it.learner);
            let Some(next) = others.min_by_key(|it| !it.is_at(next)) else { return Ok(None) };
            let at = host.clock().at + notice.as_secs_f64();
            client.send(Method::Patch, PATH, Some(&schedule_pause(at).body()))?;
            Ok(Some((next.id, at)))
        };
        let announced =
            announced().map_err(|error| StepError::transient(error.to_string(), "it is tried again"))?;
        Ok(announced.map(|(next, at)| Self { host, etcd, leader, next, at }))
    }

    /// Waits for the moment, and has the other member lead. Where that fails etcd does it by itself when the leader stops.
    pub fn make(self, lock: &Lock<'_>) -> Result<(), StepError> {
        // As late as the API servers still answer.
        until(self.host, self.at - 1.0);
        lock.check()?;
        until(self.host, self.at + STILL.as_secs_f64() / 2.0);
        match self.etcd.follow(self.leader, self.next) {
            Ok(()) => log::info!("another member of etcd leads"),
            Err(error) => log_wait(&format!("etcd keeps its leader: {error}")),
        }
        Ok(())
    }
}

/// Has the API server of this machine stand still when it is time for that.
pub fn pause_apiserver(host: &dyn Host, spec: &NodeSpec, upgrade_state: &UpgradeState) {
    let is_near = |at: &f64| (0.0..AHEAD).contains(&(at - host.clock().at));
    let Some(at) = upgrade_state.pause_at.filter(is_near).filter(|_| spec.control_plane().is_some()) else {
        return;
    };
    until(host, at);
    // The kubelet starts it again should it not go on.
    if let Err(error) = host.pause_process(Component::ApiServer.name(), STILL) {
        log::warn!("the API server does not stand still: {error}");
    }
}

/// Sleeps until this time, in seconds since the epoch.
fn until(host: &dyn Host, at: f64) {
    host.sleep(Duration::from_secs_f64((at - host.clock().at).max(0.0)));
}
