//! Transfers etcd leadership to another member before an upgrade stops the leader.
//!
//! During the transfer, a write that a follower forwards to the old leader is silently dropped (`ErrProposalDropped`
//! in <https://github.com/etcd-io/raft/blob/main/raft.go>). The client gets an error only after seven seconds. To
//! prevent such writes, all API servers pause for 0.6 seconds, which only delays their clients by that time.

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::system::api::log_wait;
use host::Host;
use host::api::admin_client::AdminClient;
use host::api::etcd::Etcd;
use host::api::lease::Lock;
use host::api::upgrade::{UpgradeState, schedule_pause, update};
use host::error::StepError;
use host::kube::KubeError;
use model::role::components::Component;
use model::role::{ControlPlaneRole, NodeSpec};

/// How long the API servers pause. The leadership transfer happens at the midpoint.
const API_PAUSE: Duration = Duration::from_millis(600);
/// A node waits for a scheduled pause only if it is less than this far ahead. A later time is treated as unrelated.
const MAX_NOTICE_SECS: f64 = 30.0;

/// A scheduled transfer of etcd leadership from the member at `leader` to the member with the ID `next`.
pub struct Change<'a> {
    host: &'a dyn Host,
    etcd: Etcd<'a>,
    leader: Ipv4Addr,
    next: u64,
    at: f64,
}

impl<'a> Change<'a> {
    /// Schedules the transfer for `notice` from now, and announces that time to all control plane nodes.
    ///
    /// The member at `next` is the preferred successor, if there is one. Returns `None` if the member at `leader` is
    /// not the leader or if there is no other voting member.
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
            // Treat an unreachable member as a follower, so that it does not block its node's upgrade.
            if !etcd.leads(leader).unwrap_or(false) {
                return Ok(None);
            }
            let members = etcd.members(leader)?;
            let others = members.iter().filter(|it| !it.is_at(leader) && it.started && !it.learner);
            let Some(next) = others.min_by_key(|it| !it.is_at(next)) else { return Ok(None) };
            let at = host.clock().at + notice.as_secs_f64();
            update(client, &schedule_pause(at))?;
            Ok(Some((next.id, at)))
        };
        let announced = announced()
            .map_err(|error| StepError::transient(error.to_string(), "wait for the automatic retry"))?;
        Ok(announced.map(|(next, at)| Self { host, etcd, leader, next, at }))
    }

    /// Waits for the scheduled time, then transfers leadership.
    ///
    /// A failed transfer is only logged, because etcd elects a new leader anyway when the current leader stops.
    pub fn make(self, lock: &Lock<'_>) -> Result<(), StepError> {
        // Check the Lease as late as possible before the API servers pause.
        sleep_until(self.host, self.at - 1.0);
        lock.check()?;
        sleep_until(self.host, self.at + API_PAUSE.as_secs_f64() / 2.0);
        match self.etcd.follow(self.leader, self.next) {
            Ok(()) => log::info!("transferred etcd leadership to another member"),
            Err(error) => log_wait(&format!("cannot transfer etcd leadership: {error}")),
        }
        Ok(())
    }
}

/// If a leadership transfer is imminent, waits for its scheduled time and pauses this node's API server.
pub fn pause_apiserver(host: &dyn Host, spec: &NodeSpec, upgrade_state: &UpgradeState) {
    let is_near = |at: &f64| (0.0..MAX_NOTICE_SECS).contains(&(at - host.clock().at));
    let Some(at) = upgrade_state.pause_at.filter(is_near).filter(|_| spec.control_plane().is_some()) else {
        return;
    };
    sleep_until(host, at);
    // If the API server is never resumed, its liveness probe fails and the kubelet restarts it.
    if let Err(error) = host.pause_process(Component::ApiServer.name(), API_PAUSE) {
        log::warn!("cannot pause the API server for the etcd leadership transfer: {error}");
    }
}

/// `at` is in seconds since the epoch.
fn sleep_until(host: &dyn Host, at: f64) {
    host.sleep(Duration::from_secs_f64((at - host.clock().at).max(0.0)));
}
