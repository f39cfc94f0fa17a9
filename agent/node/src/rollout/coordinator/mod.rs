//! Coordinates an upgrade: assigns tasks to nodes and removes the assignments when the tasks are complete.
//!
//! The coordinator is the control plane node that holds the coordinator Lease. The upgrade's state is stored in the
//! cluster, so another control plane node can take over at any point.

mod addon_rollout;
mod addons;
pub mod cluster_view;
mod configuration;
mod context;
mod cordon;
pub mod health_gate;
mod node_checks;
mod probe;
mod status;
mod tasks;

use std::time::Duration;

use super::node::UNVERIFIED_PLAN_REMEDY;
use super::state::POLL_INTERVAL;
use crate::system::api::log_wait;
use crate::system::cluster_dns::rebalance;
use crate::system::config::{current_role, spec_of};
use crate::system::ledger::rollouts;
use addon_rollout::Outcome;
use cluster_view::{ClusterView, retryable};
use health_gate::HealthGate;
use host::api::admin_client::AdminClient;
use host::api::control_planes::set_leaving;
use host::api::lease::{self, Lock};
use host::api::upgrade::{
    UpgradeState, list_interval, publish, read, set_max_kubelet_version, set_stopping, update,
};
use host::error::StepError;
use model::order::{Invalid, Verifier};
use model::text::output::short_list;
use model::upgrade::{Action, DesiredState, Next, NodeStatus, Phase, Work, before_stop, left_behind, next};
use status::{MAX_BLOCKED_MINUTES, StatusWriter};
use tasks::Step;

pub use context::{Coordinator, End, Progress};

/// How long to wait for the coordinator Lease before checking again whether the upgrade is still running.
const LEASE_WAIT_SECS: u64 = 60;
/// How long an abort retries to remove task assignments before it finishes without removing them.
const ABORT_RETRY_SECS: u64 = 60;
/// The number of quick polls after each action. They cover a task that restarts nothing.
const QUICK_POLLS: u8 = 8;

impl Coordinator<'_> {
    /// Competes for the coordinator Lease, and coordinates the upgrade while this node holds the Lease.
    ///
    /// Returns when the upgrade finishes or stops.
    pub fn run(&self) {
        loop {
            match self.coordinate() {
                Ok(End::Over) => return,
                Ok(End::HandOver) => self.host.sleep(Duration::from_secs(30)),
                // Errors are expected while another node holds the Lease or the API is briefly unreachable.
                Err(error) => log::debug!("{error}"),
            }
            self.host.sleep(POLL_INTERVAL);
        }
    }

    /// Whether a key rotation has changed this node since `self.spec` was loaded. Such keys work until the end of the
    /// current rollout, but not in the next one.
    fn has_outdated_keys(&self) -> bool {
        let current = current_role(self.host).and_then(|role| spec_of(self.host, &role, false));
        current.is_ok_and(|it| {
            it.ca != self.spec.ca || it.control_plane().map(|it| &it.pki) != Some(&self.role.pki)
        })
    }

    fn coordinate(&self) -> Result<End, StepError> {
        let client = AdminClient::own_first(self.host, self.spec, self.role)?;
        if self.has_outdated_keys()
            || !matches!(read(&client).map_err(retryable)?, Some(UpgradeState { phase: Phase::Running, .. }))
        {
            return Ok(End::Over);
        }
        let name = self.spec.name.as_str();
        let lock = lease::acquire(&client, lease::UPGRADE, name, LEASE_WAIT_SECS, &mut |_| {})?;
        if self.has_outdated_keys() {
            lock.release();
            return Ok(End::Over);
        }
        log::info!("this node is now the upgrade coordinator");
        // The periodic check does not run during a rollout, and another rollout may start before the next check.
        let record = || {
            if let Ok(Some(state)) = read(&client)
                && let Err(error) = rollouts::record(self.host, &state)
            {
                log::warn!("cannot record the rollout in the ledger: {error}");
            }
        };
        record();
        let mut progress = Progress::default();
        let end = loop {
            match self.step(&client, &lock, &mut progress) {
                Ok(None) => {}
                Ok(Some(end)) => break end,
                Err(error) if error.retry => {
                    log_wait(&error.cause);
                    // The client certificate may expire while the upgrade is paused or waits for a maintenance window.
                    // The Lease check then fails, and the next call of `coordinate` issues a new certificate.
                    lock.check()?;
                }
                Err(error) => {
                    log::warn!("cannot coordinate the upgrade: {error}");
                    return Err(error);
                }
            }
            // If the renewal fails, assume that another node holds the Lease.
            lock.keep()?;
            let interval = list_interval(progress.nodes);
            // In a large cluster, some action completes at almost every poll, and each listing is expensive.
            let is_small = interval == list_interval(0);
            self.host.sleep(if progress.quick_polls > 0 && is_small { interval / 4 } else { interval });
            progress.quick_polls = progress.quick_polls.saturating_sub(1);
        };
        lock.release();
        record();
        Ok(end)
    }

    /// Polls the cluster once and performs the upgrade actions that are due. Returns `Some` if this node must stop
    /// coordinating.
    ///
    /// Before each write, the API client checks that this node still holds the coordinator Lease.
    pub fn step(
        &self,
        client: &AdminClient<'_>,
        lock: &Lock<'_>,
        progress: &mut Progress,
    ) -> Result<Option<End>, StepError> {
        let check_lease = || lock.check();
        let client = &client.fenced(&check_lease);
        let Some(upgrade_state) = &read(client).map_err(retryable)? else { return Ok(Some(End::Over)) };
        let status = StatusWriter { client, upgrade_state };
        let end = match self.verify_plan(upgrade_state) {
            // The rollout may have ended while this node waited for the Lease. Repeating its last step would reopen it.
            _ if upgrade_state.phase != Phase::Running => Some(End::Over),
            Ok(()) => ClusterView::read(client, lock, upgrade_state)
                .map_err(retryable)
                .and_then(|view| self.act(view, &status, progress))
                .or_else(|error| status.report_error(error))?,
            Err(invalid) => status
                .end(Phase::Stopped, &format!("the upgrade plan {invalid}; {UNVERIFIED_PLAN_REMEDY}"))?,
        };
        if !upgrade_state.machines.is_empty() {
            publish(client).map_err(retryable)?;
        }
        Ok(end)
    }

    fn verify_plan(&self, upgrade_state: &UpgradeState) -> Result<(), Invalid> {
        // An abort assigns no new work.
        if upgrade_state.upgrade_spec.desired_state == DesiredState::Abort {
            return Ok(());
        }
        upgrade_state.stored_plan.verify(Verifier { ca: &self.spec.ca, now: Some(self.host.wall_clock()) })
    }

    fn gate<'a>(&'a self, view: &ClusterView<'a>) -> HealthGate<'a> {
        HealthGate { client: view.client, spec: self.spec, role: self.role }
    }

    fn act(
        &self,
        mut view: ClusterView<'_>,
        status: &StatusWriter<'_>,
        progress: &mut Progress,
    ) -> Result<Option<End>, StepError> {
        progress.nodes = view.nodes.len();
        self.discard_forged_assignments(&mut view)?;
        let (client, upgrade_state) = (view.client, view.upgrade_state);
        let upgrade_spec = &upgrade_state.upgrade_spec;
        let plan = &upgrade_spec.plan;
        if plan.is_rollback() {
            let fails = |it: &NodeStatus| it.ready && self.gate(&view).has_failing_server(&view, &it.name);
            let failing: Vec<bool> = view.members.iter().map(fails).collect();
            view.members
                .iter_mut()
                .zip(failing)
                .for_each(|(member, fails)| member.has_failing_server = fails);
        }
        let (view, now) = (&view, self.host.wall_clock());
        let members = &view.members;
        if upgrade_state.kubelets != plan.kubernetes
            && members.iter().all(|member| member.has_run_kubeadm(plan))
        {
            update(client, &set_max_kubelet_version(plan.kubernetes)).map_err(retryable)?;
        }
        if !members.iter().any(|member| member.stops_api_server(plan)) {
            set_leaving(client, None).map_err(retryable)?;
        }
        let is_aborting = upgrade_spec.desired_state == DesiredState::Abort;
        let decision = match upgrade_state.stopping.clone().filter(|_| !is_aborting) {
            Some(why) => Next::Stopped(why),
            None => next(upgrade_spec, members, self.spec.name.as_str(), now),
        };
        let mut waits = Vec::new();
        let actions = match decision {
            Next::Done => return self.finish(view, status, progress),
            Next::Stopped(why) => {
                let Some(actions) = before_stop(upgrade_spec, members, now) else {
                    return status.end(Phase::Stopped, &why);
                };
                waits.push(format!("stopping after the current reboots: {why}"));
                actions
            }
            Next::Actions(actions) => actions,
        };
        if is_aborting && actions.iter().all(|action| matches!(action, Action::Complete(_))) {
            return self.abort(view, status, &actions);
        }
        cordon::release_changed_nodes(view);
        let (mut blocker, mut failures) = (None, Vec::new());
        for action in actions {
            if !failures.is_empty() && matches!(action, Action::Assign(..)) {
                continue;
            }
            match self.perform(view, action, progress)? {
                Step::Done => progress.quick_polls = QUICK_POLLS,
                Step::Waiting(why) => waits.push(why),
                Step::Blocked(why) => blocker = Some(why),
                Step::HandOver => return Ok(Some(End::HandOver)),
                Step::Failed { node, why } => failures.push((node, why)),
            }
        }
        if !failures.is_empty() {
            return self.stop(view, status, &failures);
        }
        if status.track_blocked(blocker.is_some())?
            && let Some(why) = &blocker
        {
            let message = format!(
                "health checks blocked the {} of the next node for {MAX_BLOCKED_MINUTES} minutes: {why}",
                plan.kind().noun()
            );
            return status.end(Phase::Stopped, &message);
        }
        waits.extend(blocker);
        status.set(Phase::Running, &self.describe(view, waits))?;
        Ok(None)
    }

    /// Returns the status message of a running upgrade: `waits`, followed by what the nodes are doing.
    fn describe(&self, view: &ClusterView<'_>, mut waits: Vec<String>) -> String {
        let upgrade_spec = &view.upgrade_state.upgrade_spec;
        let plan = &upgrade_spec.plan;
        let busy = view.members.iter().filter(|member| member.assignment.is_some());
        waits.extend(busy.map(|member| format!("{}: {}", member.name, member.state(upgrade_spec))));
        if !plan.is_open(self.host.wall_clock()) {
            let windows: Vec<String> = plan.windows.iter().map(ToString::to_string).collect();
            waits.push(format!("waiting for the next maintenance window: {} UTC", windows.join(" or ")));
        }
        waits.join("; ")
    }

    /// Removes each assignment of this plan that no administrator has signed. Otherwise the coordinator would drain the
    /// node, or sign the assignment when it renews the assignment.
    fn discard_forged_assignments(&self, view: &mut ClusterView<'_>) -> Result<(), StepError> {
        let plan = &view.upgrade_state.upgrade_spec.plan;
        // An assignment may be weeks old if the upgrade was stopped.
        let verifier = Verifier { ca: &self.spec.ca, now: None };
        for at in 0..view.members.len() {
            let member = &view.members[at];
            let Some(assignment) = member.assignment(plan) else { continue };
            if let Err(invalid) = assignment.verify(&member.name, verifier) {
                log::warn!("{}: removing a task assignment that {invalid}", member.name);
                view.patch(&member.name, None, None)?;
                view.members[at].assignment = None;
            }
        }
        Ok(())
    }

    /// Stops the upgrade because of `failures`, each a node and its cause. If other nodes are still rebooting, records the cause instead, so
    /// that a later poll stops the upgrade.
    fn stop(
        &self,
        view: &ClusterView<'_>,
        status: &StatusWriter<'_>,
        failures: &[(String, String)],
    ) -> Result<Option<End>, StepError> {
        let (upgrade_spec, why) = (&view.upgrade_state.upgrade_spec, &failures[0].1);
        let others: Vec<NodeStatus> = view
            .members
            .iter()
            .filter(|it| failures.iter().all(|(name, _)| it.name != *name))
            .cloned()
            .collect();
        if before_stop(upgrade_spec, &others, self.host.wall_clock()).is_none() {
            return status.end(Phase::Stopped, why);
        }
        self.schedule_stop(view, why).map(|()| None)
    }

    /// Records that the upgrade must stop once the reboots in progress have finished. The first cause is kept.
    fn schedule_stop(&self, view: &ClusterView<'_>, why: &str) -> Result<(), StepError> {
        if view.upgrade_state.stopping.is_some() {
            return Ok(());
        }
        update(view.client, &set_stopping(view.upgrade_state.upgrade_spec.attempt, why)).map_err(retryable)
    }

    /// Removes the assignments in `actions`. If the API rejects that, for example because of an admission webhook,
    /// finishes the abort anyway so that the operator can start another upgrade.
    fn abort(
        &self,
        view: &ClusterView<'_>,
        status: &StatusWriter<'_>,
        actions: &[Action],
    ) -> Result<Option<End>, StepError> {
        let mut rejected = Vec::new();
        for action in actions {
            let Action::Complete(name) = action else { continue };
            if let Err(error) = self.complete(view, name) {
                let is_cordoned = view.assignment_of(name).has_cordoned();
                rejected.push((name, is_cordoned, error));
            }
        }
        let busy = view.members.iter().filter(|member| member.assignment.is_some()).count();
        let Some((.., error)) = rejected.first() else {
            status.track_blocked(false)?;
            return status.set(Phase::Running, &self.describe(view, Vec::new())).map(|()| None);
        };
        if rejected.len() < busy || status.blocked_secs() < ABORT_RETRY_SECS {
            return Err(StepError::transient(error.cause.clone(), error.remedy.clone()));
        }
        let cordoned: Vec<String> = rejected.iter().filter(|it| it.1).map(|it| it.0.clone()).collect();
        let mut message = format!("cannot remove the nodes' task assignments: {}", error.cause);
        if !cordoned.is_empty() {
            message += &format!("; fix that error, then run `kubectl uncordon {}`", cordoned.join(" "));
        }
        status.end(Phase::Done, &message)
    }

    fn finish(
        &self,
        view: &ClusterView<'_>,
        status: &StatusWriter<'_>,
        progress: &mut Progress,
    ) -> Result<Option<End>, StepError> {
        let upgrade_spec = &view.upgrade_state.upgrade_spec;
        let mut notes = Vec::new();
        if upgrade_spec.desired_state != DesiredState::Abort {
            match upgrade_spec.plan.work {
                Work::Upgrade(_) | Work::Rollback(_) => {
                    self.update_addons(view)?;
                    match self.await_addons(view, status, progress)? {
                        Outcome::Finish(remarks) => notes = remarks,
                        Outcome::Wait => return Ok(None),
                        Outcome::Stop(why) => return status.end(Phase::Stopped, &why),
                    }
                }
                Work::Apply(_) => {
                    if let Err(error) = self.update_cluster_objects(view, status) {
                        return self.retry_or_stop(view, status, &error);
                    }
                }
                Work::Reboot(_) | Work::Stage(_) => {}
            }
            let left = left_behind(upgrade_spec, &view.members, self.host.wall_clock()).into_iter();
            let left: Vec<String> = left.map(|(name, why)| format!("{name} ({why})")).collect();
            if !left.is_empty() {
                notes.push(format!("not rolled back: {}", short_list(&left)));
            }
        }
        let cordoned = view.nodes.iter().filter(|node| node.spec.unschedulable);
        let cordoned: Vec<String> = cordoned.map(|node| node.name().to_owned()).collect();
        if upgrade_spec.plan.is_rollback() && !cordoned.is_empty() {
            notes.push(format!(
                "still cordoned: {}; run `kubectl uncordon NODE` if that is not intended",
                short_list(&cordoned)
            ));
        }
        if upgrade_spec.plan.drains() {
            rebalance(self.spec, view.client);
        }
        status.end(Phase::Done, &notes.join("; "))
    }
}
