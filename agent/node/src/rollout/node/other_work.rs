//! Performs this node's tasks in a configuration change, a rolling reboot, or the staging of an image.

use super::{NodeUpgrader, stage, stop_for_reboot};
use crate::system::config::trial::{self, Verdict};
use crate::system::maintenance::boot_id;
use crate::system::{events, files, systemd};
use host::api::upgrade::UpgradeState;
use host::error::StepError;
use host::read_text;
use model::config::trial::{Phase, Trial};
use model::file_spec::FileSpec;
use model::paths::{UPGRADE_BOOTED, unit};
use model::upgrade::{Assignment, Done, HEALTH_TIMEOUT_MINUTES, NodeStatus, Plan, Task, Work};

impl NodeUpgrader<'_> {
    /// Advances the node's task, and reports its progress. Returns whether this call has started a reboot.
    pub(super) fn act_on_other_work(
        &self,
        state: &UpgradeState,
        member: &NodeStatus,
    ) -> Result<bool, StepError> {
        let (spec, plan) = (&state.upgrade_spec, &state.upgrade_spec.plan);
        if member.has_changed(plan) || member.failed(spec).is_some() {
            return Ok(false);
        }
        let reached = match self.verified_assignment(state, member) {
            Ok(None | Some(Assignment { task: Task::Drain, .. })) => return Ok(false),
            Ok(Some(assignment)) if plan.work == Work::Apply => self.follow_trial(plan, assignment),
            Ok(Some(_)) if plan.work == Work::Stage && member.runs_target_image(plan) => Ok(Done::Staged),
            Ok(Some(_)) if plan.work == Work::Stage => {
                self.stage(spec).and_then(|()| stage::restore_images(self.host, plan)).map(|()| Done::Staged)
            }
            Ok(Some(_)) => self.reboot_once(plan),
            Err(error) => Err(error),
        };
        match reached {
            Ok(Done::Nothing) if plan.work == Work::Reboot => Ok(true),
            Ok(done) if done == member.done(plan) => Ok(false),
            Ok(done) => self.report(spec, done, None).map(|()| false),
            Err(error) => self.fail(spec, Done::Nothing, &error),
        }
    }

    fn follow_trial(&self, plan: &Plan, assignment: &Assignment) -> Result<Done, StepError> {
        let Assignment { task, attempt, .. } = *assignment;
        let is_retry =
            |trial: &Trial| trial.phase == Phase::Failed && trial.attempt < attempt && task == Task::Apply;
        let Some(trial) = trial::read(self.host)?.filter(|it| it.revision == plan.id && !is_retry(it)) else {
            let timeout_secs = plan.health_timeout.unwrap_or(HEALTH_TIMEOUT_MINUTES) * 60;
            self.record_faults(plan);
            return trial::request(self.host, &Trial::new(&plan.id, attempt, timeout_secs))
                .map(|()| Done::Nothing);
        };
        let decide = |verdict| {
            // The trial may just have timed out. The next poll reports that.
            if let Err(error) = trial::decide(self.host, &plan.id, verdict) {
                log::warn!("{error}");
            }
            Done::Applied
        };
        Ok(match (trial.phase, task) {
            (Phase::Committed, _) => Done::Confirmed,
            (Phase::Failed, _) => {
                return Err(StepError::permanent(
                    format!("{}; the node has its previous configuration", trial.message),
                    "if the cluster file is wrong, correct it and run `kindling apply`",
                ));
            }
            (Phase::Healthy, Task::Confirm) => decide(Verdict::Confirmed),
            (Phase::Healthy, Task::Revert) => decide(Verdict::Rejected),
            (Phase::Healthy, _) => Done::Applied,
            // This process may have been stopped before it started the unit.
            (Phase::Requested, _) => self
                .host
                .run(&systemd::command(systemd::Action::QueueStart, unit::TRIAL))
                .map(|_| Done::Nothing)?,
            _ => Done::Nothing,
        })
    }

    /// Reboots the node, unless it has booted since it received the task.
    fn reboot_once(&self, plan: &Plan) -> Result<Done, StepError> {
        let (prefix, boot) = (format!("{} ", plan.id), boot_id(self.host));
        let marker = read_text(self.host, UPGRADE_BOOTED)?.unwrap_or_default();
        if marker.strip_prefix(&prefix).is_some_and(|earlier| earlier != boot) {
            return Ok(Done::Applied);
        }
        self.with_node_lock(plan, || {
            self.record_faults(plan);
            files::write(self.host, &FileSpec::public(UPGRADE_BOOTED, prefix + &boot))?;
            events::record(self.host, self.spec, "Rebooting", &format!("rebooting for the {}", plan.title()));
            stop_for_reboot(self.host, self.spec);
            Ok(self.host.run(&systemd::reboot()).map(drop)?)
        })?;
        Ok(Done::Nothing)
    }
}
