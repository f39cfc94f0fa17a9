//! Performs the tasks that the coordinator assigns to this node. Each kind of [`Work`] has its own function.
//!
//! The node acts only on a plan and an assignment that an administrator has signed ([`model::order`]).

mod api_server;
pub mod etcd;
pub mod etcd_service;
pub mod fallback;
pub mod host_report;
pub mod kubeadm;
pub mod kubelet_guard;
mod new_faults;
mod other_work;
mod reboot;
mod role_version;
mod rollback;
pub mod stage;
pub mod traffic;
mod upgrade;
pub mod version_switch;

use std::any::Any;
use std::time::Duration;

pub use reboot::stop_for_reboot;

use super::etcd_leader;
use super::state::{self, POLL_INTERVAL, upgrade_state};
use crate::system::api::{API_RETRY_SECS, API_UNAVAILABLE_REMEDY, log_wait};
use crate::system::config::trial;
use crate::system::events;
use crate::system::facts::Facts;
use crate::system::image::running;
use crate::system::systemd::{self, Action};
use host::api::admin_client::AdminClient;
use host::api::objects::Node;
use host::api::read::Reader;
use host::api::upgrade::{UpgradeState, annotate, node_status};
use host::api::write::Writer;
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Command, Host};
use model::image::VERSION_LABEL;
use model::order::{Invalid, Verifier};
use model::paths::unit;
use model::role::{NodeSpec, Role};
use model::upgrade::{Assignment, Done, NodeStatus, Phase, Plan, REPORT, Report, Task, UpgradeSpec, Work};

/// The remedy for an upgrade plan that fails verification.
pub const UNVERIFIED_PLAN_REMEDY: &str = "if the admin certificate has expired, run `kindling secrets renew` and `kindling rollout resume`. Otherwise, run `kindling rollout abort`, then start the upgrade again with the current `kindling`";

pub struct NodeUpgrader<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    pub facts: &'a Facts,
    /// Tries to acquire the node lock, which lets only one `kindling` command change the node at a time. Returns the
    /// lock guard, or `None` if another command holds the lock.
    pub try_node_lock: &'a dyn Fn() -> Option<Box<dyn Any>>,
}

enum Outcome {
    Idle,
    /// The node has completed this step, and must report that.
    Reached(Done),
    Rebooting,
}

impl NodeUpgrader<'_> {
    /// Polls for upgrade tasks and performs them, until the upgrade finishes or is stopped, or until this node starts
    /// to reboot.
    ///
    /// Returns whether this node is rebooting.
    pub fn run(&self) -> bool {
        // The ID of a configuration change, after which `self.spec` is outdated.
        let mut applying = None;
        loop {
            // Also check before the poll, so that the end of a trial is reported without delay.
            let is_on_trial = || trial::check_none_open(self.host).is_err();
            let was_on_trial = is_on_trial();
            // Without a state, keep polling: the API server may be the component that is being upgraded.
            let (mut node, mut is_checked) = (None, false);

            if let Some(upgrade_state) = upgrade_state(self.host, self.spec) {
                let plan = &upgrade_state.upgrade_spec.plan;
                if upgrade_state.phase != Phase::Running || applying.is_some_and(|id| id != plan.id) {
                    return false;
                }
                applying = plan.apply().map(|_| plan.id.clone());
                etcd_leader::pause_apiserver(self.host, self.spec, &upgrade_state);
                let polled = self.own_node().and_then(|own| {
                    node = own;
                    is_checked = node
                        .as_ref()
                        .is_some_and(|it| self.member(&upgrade_state, Some(it)).awaits_verdict(plan));
                    self.act(&upgrade_state, node.as_ref())
                });
                match polled {
                    Ok(true) => return true,
                    Ok(false) => {}
                    Err(error) => {
                        log::warn!("{error}");
                        node = None;
                    }
                }
            }
            if was_on_trial || is_on_trial() {
                self.host.sleep(POLL_INTERVAL / 4);
            } else if matches!(self.spec.role, Role::Worker(_)) && !is_checked {
                state::wait_for_node_change(self.host, self.spec, node.as_ref());
            } else {
                self.host.sleep((POLL_INTERVAL / 2).mul_f64(0.5 + self.host.random()));
            }
        }
    }

    /// Performs the upgrade steps that are due. Returns whether this node is rebooting.
    pub fn poll(&self, upgrade_state: &UpgradeState) -> Result<bool, StepError> {
        self.act(upgrade_state, self.own_node()?.as_ref())
    }

    /// Like [`Self::poll`], with this node's Node object. `node` is `None` on a host without a kubelet.
    fn act(&self, upgrade_state: &UpgradeState, node: Option<&Node>) -> Result<bool, StepError> {
        let upgrade_spec = &upgrade_state.upgrade_spec;
        let plan = &upgrade_spec.plan;
        let member = self.member(upgrade_state, node);
        self.report_new_faults(plan, &member)?;
        let done = member.done(plan);
        // In a rollback, every node reports. The report shows that the node has finished its earlier task.
        let is_label_current = node.is_none_or(|node| node_status(node).image == member.image);
        let must_report = plan.is_rollback() && (done < Done::Staged || !is_label_current);
        let is_finished = match member.assignment(plan) {
            Some(Assignment { task: Task::Revert, .. }) => member.is_reverted(plan),
            _ => member.is_upgraded(plan) && !must_report,
        };
        if is_finished || member.failed(upgrade_spec).is_some() {
            return Ok(false);
        }
        let result = self.verified_assignment(upgrade_state, &member).and_then(|assignment| {
            match (&plan.work, assignment) {
                (Work::Rollback(it), _) if must_report => self.confirm_previous_image(plan, it, &member),
                (_, None) => Ok(Outcome::Idle),
                (Work::Upgrade(it), Some(assignment)) => self.upgrade(upgrade_spec, it, &member, assignment),
                (_, Some(Assignment { task: Task::Drain, .. })) => Ok(Outcome::Idle),
                (Work::Rollback(it), Some(assignment)) => {
                    self.roll_back(upgrade_spec, it, &member, assignment.task)
                }
                (Work::Stage(it), Some(_)) => self.stage_only(&it.update, member.runs_target_image(plan)),
                (Work::Apply(_), Some(assignment)) => {
                    self.follow_trial(plan, assignment).map(Outcome::Reached)
                }
                (Work::Reboot(_), Some(_)) => self.reboot_once(plan),
            }
        });
        match result {
            Ok(Outcome::Reached(step)) if step != done || must_report => {
                self.report(upgrade_spec, step, None)?;
                if let Some(image) = plan.image().filter(|_| plan.changes_image()) {
                    let message = format!("completed the step {} for image {image}", serde_json::json!(step));
                    events::record(self.host, self.spec, "UpgradeProgressed", &message);
                }
                Ok(false)
            }
            Ok(outcome) => Ok(matches!(outcome, Outcome::Rebooting)),
            Err(error) => {
                self.fail(upgrade_spec, if plan.changes_image() { done } else { Done::Nothing }, &error)
            }
        }
    }

    /// Verifies the plan, and returns this node's assignment if an administrator has signed it.
    ///
    /// A forged assignment is only logged. If it were an error, whoever forged it could stop the upgrade.
    fn verified_assignment<'m>(
        &self,
        upgrade_state: &UpgradeState,
        member: &'m NodeStatus,
    ) -> Result<Option<&'m Assignment>, StepError> {
        let verifier = Verifier { ca: &self.spec.ca, now: Some(self.host.wall_clock()) };
        let UpgradeSpec { plan, attempt, .. } = &upgrade_state.upgrade_spec;
        upgrade_state.stored_plan.verify(verifier).map_err(|invalid| {
            StepError::permanent(format!("the upgrade plan {invalid}"), UNVERIFIED_PLAN_REMEDY)
        })?;
        let Some(assignment) = member.assignment(plan) else { return Ok(None) };
        match assignment.verify(self.spec.name.as_str(), verifier) {
            Ok(()) => Ok(Some(assignment)),
            // A drain may take a day, and needs nothing from this node.
            Err(Invalid::Outdated) if assignment.task == Task::Drain => Ok(None),
            Err(invalid @ (Invalid::Outdated | Invalid::Expired)) if assignment.attempt == *attempt => {
                Err(StepError::permanent(
                    format!("the task assignment {invalid}"),
                    "check that the nodes' clocks are synchronized, then run `kindling rollout resume`",
                ))
            }
            Err(invalid) => {
                log::warn!("ignoring a task assignment that {invalid}");
                Ok(None)
            }
        }
    }

    /// Logs `error` and records it in this node's upgrade status, so that the upgrade coordinator can show why this
    /// node's upgrade failed.
    ///
    /// Returns `Ok(false)`, which means that the node is not rebooting.
    fn fail(&self, upgrade_spec: &UpgradeSpec, done: Done, error: &StepError) -> Result<bool, StepError> {
        log::error!("{error}");
        let reason = if upgrade_spec.plan.changes_image() { "UpgradeFailed" } else { "RolloutFailed" };
        events::record(self.host, self.spec, reason, &error.cause);
        self.report(upgrade_spec, done, Some(format!("{error}; {}", error.remedy)))?;
        Ok(false)
    }

    fn report(
        &self,
        upgrade_spec: &UpgradeSpec,
        done: Done,
        failed: Option<String>,
    ) -> Result<(), StepError> {
        let UpgradeSpec { plan, attempt, .. } = upgrade_spec;
        let check = self.pending_check(plan).filter(|_| done == Done::Applied);
        self.publish(
            &Report { plan: plan.id.clone(), attempt: *attempt, done, failed, check },
            plan.is_rollback(),
        )
    }

    fn publish(&self, report: &Report, is_rollback: bool) -> Result<(), StepError> {
        if self.spec.kubernetes().is_none() {
            return host_report::save_report(self.host, report);
        }
        let mut patch = annotate(REPORT, Some(report));
        // The agent normally sets this label at boot, but it cannot do so while this node's API server is down.
        if is_rollback {
            patch
                .metadata
                .labels
                .insert(VERSION_LABEL.to_owned(), running(self.host).map(|image| image.version));
        }
        self.retry_as_kubelet(|api| api.patch_node_metadata(self.spec.name.as_str(), &patch))
    }

    /// Reads this node's Node object. Returns `None` on a host without a kubelet.
    fn own_node(&self) -> Result<Option<Node>, StepError> {
        let read = |_| self.retry_as_kubelet(|api| api.node(self.spec.name.as_str()));
        self.spec.kubernetes().map(read).transpose()
    }

    /// Returns this node's upgrade status, including the task that is assigned to it.
    fn member(&self, upgrade_state: &UpgradeState, node: Option<&Node>) -> NodeStatus {
        let Some(node) = node else {
            let seen = upgrade_state.machines.iter().find(|member| member.name == self.spec.name.as_str());
            return host_report::local_status(
                self.host,
                self.spec,
                seen.and_then(|it| it.assignment.clone()),
            );
        };
        // Use the local role and image version, because the Node's labels may not be up to date yet.
        let image = running(self.host).map(|image| image.version);
        NodeStatus { role: self.spec.role_name(), image, ..node_status(node) }
    }

    /// Sends the API request `request` with the kubelet's credentials, and retries it on failure. These credentials can
    /// modify only this node's Node object.
    fn retry_as_kubelet<T>(
        &self,
        request: impl Fn(&AdminClient<'_>) -> Result<T, KubeError>,
    ) -> Result<T, StepError> {
        let attempt = || Ok::<_, Reason>(request(&state::client(self.host, self.spec)?)?);
        wait(
            self.host,
            RetryPolicy::seconds(API_RETRY_SECS),
            &mut log_wait,
            || Attempt::from(attempt()),
            API_UNAVAILABLE_REMEDY,
        )
    }

    fn slot(&self, args: &[&str]) -> Result<(), StepError> {
        let command = Command::new("kindling-slot", args.iter().copied()).timeout(Duration::from_secs(300));
        self.host.run(&command)?;
        Ok(())
    }

    /// Runs `work` while holding the node lock, so that no other `kindling` command changes the node. Waits if another
    /// command, such as a certificate renewal, holds the lock.
    ///
    /// A rollback interrupts the agent. After a reboot with a broken API server, the agent would hold the lock forever.
    fn with_node_lock(
        &self,
        plan: &Plan,
        work: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        if !plan.is_rollback() || !systemd::is_activating(self.host, unit::AGENT) {
            return self.wait_for_node_lock(work);
        }
        self.host.run(&systemd::command(Action::Stop, unit::AGENT))?;
        let result = self.wait_for_node_lock(work);
        // systemd rejects this request if `work` has started a reboot, which also starts the agent.
        if let Err(error) = self.host.run(&systemd::command(Action::QueueStart, unit::AGENT)) {
            log::warn!("{error}");
        }
        result
    }

    fn wait_for_node_lock(&self, work: impl FnOnce() -> Result<(), StepError>) -> Result<(), StepError> {
        let retry_policy = RetryPolicy::seconds(API_RETRY_SECS);
        let _lock = wait(
            self.host,
            retry_policy,
            &mut log_wait,
            || {
                (self.try_node_lock)().map_or_else(
                    || Attempt::not_yet("another kindling command holds the node lock"),
                    Attempt::Ready,
                )
            },
            "wait for the command that holds the node lock to finish, then run `kindling rollout resume`. To identify that command, run `kindling node services NODE`",
        )?;
        work()
    }
}
