//! The node's periodic duties. [`DUTIES`] lists them in order, and `kindling maintain` runs them once a minute.

use std::ops::ControlFlow;

use super::restore::recover_after_restore;
use super::support::lock;
use crate::backup::pod_network;
use crate::boot::OnFailure::{self, Stop, Warn};
use crate::boot::ledger::{CATCH_UP, catch_up_again, update_cluster};
use crate::reconfigure::catch_up::{CaughtUp, is_behind};
use crate::rollout::node::stage;
use crate::system::api::{api_error, as_kubelet};
use crate::system::certificates::list::{Entry, invalid};
use crate::system::facts::{Facts, facts_error};
use crate::system::health::servers;
use crate::system::ledger::{rollouts, store};
use crate::system::snapshots::take::Snapshotter;
use crate::system::systemd::{self, Action};
use crate::system::{
    address_conflict, cluster_dns, control_planes, data_disks, dhcp, disk_space, image, status_record,
};
use When::{Always, Idle, Joined};
use host::Host;
use host::api::read::Reader;
use host::api::upgrade::UpgradeState;
use host::error::StepError;
use host::linux::Linux;
use model::image::VERSION_LABEL;
use model::paths::unit;
use model::role::NodeSpec;

/// Only `follow-dhcp` and `follow-restore` reboot the node. Its pods have then already lost their network, and a drain
/// could not reach them. docs/concepts.md has the same table.
pub const DUTIES: &[Duty] = &[
    Duty::new("grow-disks", Always, Warn, grow_disks),
    Duty::new("keep-disk-reserve", Always, Warn, |it| proceed(disk_space::keep_reserve(it.host))),
    Duty::new("discover-servers", Always, Warn, discover_servers),
    Duty::new("follow-dhcp", Joined, Stop, |it| dhcp::reboot_if_changed(it.host, it.spec).map(exit_if)),
    Duty::new("announce-address", Joined, Warn, |it| proceed(dhcp::announce_to_flannel(it.host, it.spec))),
    Duty::new("follow-restore", Joined, Stop, follow_restore),
    Duty::new("list-control-planes", Joined, Warn, list_control_planes),
    Duty::new("take-requested-snapshot", Joined, Warn, take_requested_snapshot),
    Duty::new("discard-aborted-image", Idle, Warn, |it| {
        proceed(stage::discard_if_aborted(it.host, it.rollout))
    }),
    Duty::new("check-certificates", Idle, Warn, check_certificates),
    Duty::new("record-rollout", Idle, Warn, record_rollout),
    Duty::new("follow-ledger", Idle, Warn, follow_ledger),
    Duty::new(CATCH_UP, Idle, Warn, catch_up),
    Duty::new("restore-labels", Idle, Warn, restore_labels),
    Duty::new("spread-dns", Idle, Warn, |it| proceed(cluster_dns::spread_to_new_nodes(it.host, it.spec))),
    Duty::new("probe-address", Idle, Warn, |it| proceed(address_conflict::calibrate(it.host, it.spec))),
];

pub struct Duty {
    pub name: &'static str,
    when: When,
    on_failure: OnFailure,
    run: fn(&Context<'_>) -> DutyResult,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum When {
    Always,
    /// The node has joined, and the agent is not configuring it.
    Joined,
    /// The agent has succeeded, and no rollout or restore is in progress.
    Idle,
}

struct Context<'a> {
    host: &'a Linux,
    spec: &'a NodeSpec,
    /// The most recent rollout, for the duties of an idle node.
    rollout: Option<&'a UpgradeState>,
}

/// A duty breaks if it has started a reboot or restarted the agent.
type DutyResult = Result<ControlFlow<()>, StepError>;

impl Duty {
    const fn new(
        name: &'static str,
        when: When,
        on_failure: OnFailure,
        run: fn(&Context<'_>) -> DutyResult,
    ) -> Self {
        Self { name, when, on_failure, run }
    }
}

/// Runs the duties of one kind, until one of them breaks or stops with an error.
pub(super) fn run(when: When, host: &Linux, spec: &NodeSpec, rollout: Option<&UpgradeState>) -> DutyResult {
    for duty in DUTIES.iter().filter(|it| it.when == when) {
        match ((duty.run)(&Context { host, spec, rollout }), duty.on_failure) {
            (Ok(ControlFlow::Continue(())), _) => {}
            (Err(error), Warn) => log::warn!("the duty {} has failed: {error}", duty.name),
            (end, _) => return end,
        }
    }
    Ok(exit_if(false))
}

fn exit_if(condition: bool) -> ControlFlow<()> {
    if condition { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}

fn proceed<T>(result: Result<T, impl Into<StepError>>) -> DutyResult {
    result.map(|_| exit_if(false)).map_err(Into::into)
}

fn restart_agent(host: &dyn Host) -> DutyResult {
    host.run(&systemd::command(Action::QueueRestart, unit::AGENT))?;
    Ok(exit_if(true))
}

fn grow_disks(&Context { host, spec, .. }: &Context<'_>) -> DutyResult {
    let disks = spec.kubernetes().into_iter().flat_map(|it| &it.host.disks);
    let results = Vec::from_iter(disks.map(|disk| data_disks::grow(host, disk)));
    proceed(results.into_iter().collect::<Result<(), _>>())
}

fn discover_servers(&Context { host, spec, .. }: &Context<'_>) -> DutyResult {
    servers::discover(host, spec);
    Ok(exit_if(false))
}

fn follow_restore(&Context { host, spec, .. }: &Context<'_>) -> DutyResult {
    Ok(exit_if(spec.kubernetes().is_some() && recover_after_restore(host, spec)?))
}

fn list_control_planes(&Context { host, spec, .. }: &Context<'_>) -> DutyResult {
    // This is normal while the API is down.
    if let Err(error) = control_planes::refresh(host, spec) {
        log::debug!("cannot update the list of control plane nodes: {error}");
    }
    Ok(exit_if(false))
}

fn take_requested_snapshot(&Context { host, spec, .. }: &Context<'_>) -> DutyResult {
    let start = || host.run(&systemd::command(Action::QueueStart, unit::SNAPSHOT));
    proceed((Snapshotter { host, spec }).is_requested().then(start).transpose())
}

/// The clock may have been corrected since the boot.
fn check_certificates(&Context { host, .. }: &Context<'_>) -> DutyResult {
    let Some(entry) = invalid(host).into_iter().find(Entry::is_checked_by_agent) else {
        return Ok(exit_if(false));
    };
    log::warn!("{}: restarting the agent", entry.describe(host::date(host)));
    restart_agent(host)
}

fn record_rollout(&Context { host, spec, rollout }: &Context<'_>) -> DutyResult {
    proceed(
        rollout.filter(|_| spec.control_plane().is_some()).map(|it| rollouts::record(host, it)).transpose(),
    )
}

fn follow_ledger(&Context { host, spec, .. }: &Context<'_>) -> DutyResult {
    update_cluster(host, spec);
    Ok(exit_if(false))
}

fn catch_up(&Context { host, spec, .. }: &Context<'_>) -> DutyResult {
    let has_failed =
        status_record::load(host)?.is_some_and(|it| it.warnings.iter().any(|it| it.step == CATCH_UP));
    if spec.control_plane().is_none() || !(has_failed || is_behind(&store::load(host)?)) {
        return Ok(exit_if(false));
    }
    let Ok(lock) = lock("apply") else { return Ok(exit_if(false)) };
    let result = catch_up_again(host, spec, &Facts::gather(spec, host).map_err(facts_error)?)?;
    drop(lock);
    if result == CaughtUp::Unchanged { Ok(exit_if(false)) } else { restart_agent(host) }
}

/// A kubelet that registers its Node again, after `kubectl delete node`, sets none of the agent's labels.
fn restore_labels(&Context { host, spec, .. }: &Context<'_>) -> DutyResult {
    let Some(api) = as_kubelet(host, spec).ok().filter(|_| image::running(host).is_some()) else {
        return Ok(exit_if(false));
    };
    let node = api.find_node(spec.name.as_str()).map_err(api_error)?;
    if node.is_none_or(|it| it.metadata.labels.contains_key(VERSION_LABEL)) {
        return Ok(exit_if(false));
    }
    pod_network::schedule_check(host)?;
    restart_agent(host)
}
