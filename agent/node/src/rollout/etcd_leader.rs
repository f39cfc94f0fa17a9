//! Transfers etcd leadership to another member before an upgrade stops the leader.
//!
//! During a transfer, the old leader silently drops the writes that followers forward to it (`ErrProposalDropped` in
//! <https://github.com/etcd-io/raft/blob/main/raft.go>). The client of a dropped write waits seven seconds and then
//! gets an error. To avoid dropped writes, all API servers are paused (SIGSTOP) for 0.6 seconds around the transfer.
//! API clients see only that short delay.

use std::net::Ipv4Addr;
use std::time::Duration;

use super::state;
use crate::system::api::log_wait;
use crate::system::files;
use host::api::admin_client::AdminClient;
use host::api::etcd::Etcd;
use host::api::lease::Lock;
use host::api::upgrade::{UpgradeState, schedule_pause, update};
use host::error::StepError;
use host::kube::KubeError;
use host::{Host, PauseAction};
use model::file_spec::FileSpec;
use model::paths::ROLLOUT_PAUSE;
use model::role::components::Component;
use model::role::{ControlPlaneRole, NodeSpec};

/// How long the API servers are paused for an etcd leadership transfer. The transfer happens halfway through the pause.
const API_PAUSE: Duration = Duration::from_millis(600);
/// The maximum time between now and a scheduled API server pause (SIGSTOP) for an etcd leadership transfer. A node
/// ignores a pause that is scheduled later than this.
const MAX_NOTICE_SECS: f64 = 30.0;
/// How often a node that waits for a pause checks whether the pause was brought forward.
const RESCHEDULE_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The notice of a pause that is brought forward.
pub const SHORT_NOTICE: Duration = Duration::from_secs(1);

/// A scheduled transfer of etcd leadership from the member at `leader` to the member with the ID `next`.
pub struct LeadershipTransfer<'a> {
    host: &'a dyn Host,
    etcd: Etcd<'a>,
    leader: Ipv4Addr,
    next: u64,
    pub at: f64,
}

impl<'a> LeadershipTransfer<'a> {
    /// Schedules an etcd leadership transfer, and announces its time to all control plane nodes.
    ///
    /// All API servers are paused (SIGSTOP) during the transfer. `notice` is the delay from now until that pause
    /// starts. `next` is the address of the preferred new leader.
    ///
    /// Returns `None` in two cases:
    ///
    /// - The member at the address `leader` is not the current leader.
    /// - There is no other voting member.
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

    /// Brings the transfer forward. Every control plane node must have acknowledged the first announcement.
    pub fn bring_forward(&mut self, client: &AdminClient<'_>) -> Result<(), KubeError> {
        self.at = self.at.min(self.host.clock().at + SHORT_NOTICE.as_secs_f64());
        update(client, &schedule_pause(self.at))
    }

    /// Waits for the scheduled time, then transfers etcd leadership.
    ///
    /// A failed transfer is only logged, because etcd elects a new leader anyway when the current leader stops.
    pub fn execute(self, lock: &Lock<'_>) -> Result<(), StepError> {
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

/// Briefly pauses this node's API server if an etcd leadership transfer is about to happen.
///
/// If a pause is scheduled, this function blocks until the pause is over.
pub fn pause_apiserver(host: &dyn Host, spec: &NodeSpec, upgrade_state: &UpgradeState) {
    let is_near = |at: &f64| (0.0..MAX_NOTICE_SECS).contains(&(at - host.clock().at));
    let Some(mut at) = upgrade_state.pause_at.filter(is_near).filter(|_| spec.control_plane().is_some())
    else {
        return;
    };
    if let Err(error) = files::write(host, &FileSpec::public(ROLLOUT_PAUSE, at.to_string())) {
        log::warn!("cannot acknowledge the pause: {error}");
    }
    // No request starts so late that it could delay the pause.
    while at - host.clock().at > SHORT_NOTICE.as_secs_f64() {
        host.sleep(RESCHEDULE_POLL_INTERVAL);
        at = state::upgrade_state(host, spec).and_then(|it| it.pause_at).map_or(at, |new| new.min(at));
    }
    sleep_until(host, at);
    signal_apiserver(host, PauseAction::Pause);
    host.sleep(API_PAUSE);
    resume_apiserver(host);
}

/// Ends the pause of this node's API server, if there is one.
pub fn resume_apiserver(host: &dyn Host) {
    signal_apiserver(host, PauseAction::Resume);
}

/// A failure is only logged. An API server that stays paused fails its liveness probe, and the kubelet restarts it.
fn signal_apiserver(host: &dyn Host, action: PauseAction) {
    if let Err(error) = host.signal(Component::ApiServer.name(), action) {
        log::warn!("cannot signal the API server ({action:?}): {error}");
    }
}

/// Sleeps until the wall-clock time `at`, given in seconds since the Unix epoch.
fn sleep_until(host: &dyn Host, at: f64) {
    host.sleep(Duration::from_secs_f64((at - host.clock().at).max(0.0)));
}
