//! Performs this node's tasks in a configuration change or a rolling reboot.

use super::{NodeUpgrader, Outcome};
use crate::system::config::trial::{self, Verdict};
use crate::system::maintenance::boot_id;
use crate::system::{files, systemd};
use host::error::StepError;
use host::read_text;
use model::config::trial::{Phase, Trial};
use model::file_spec::FileSpec;
use model::paths::{UPGRADE_BOOTED, unit};
use model::upgrade::{Assignment, Done, HEALTH_TIMEOUT_MINUTES, Plan, Task};

impl NodeUpgrader<'_> {
    pub(super) fn follow_trial(&self, plan: &Plan, assignment: &Assignment) -> Result<Done, StepError> {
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
    pub(super) fn reboot_once(&self, plan: &Plan) -> Result<Outcome, StepError> {
        let (prefix, boot) = (format!("{} ", plan.id), boot_id(self.host));
        let marker = read_text(self.host, UPGRADE_BOOTED)?.unwrap_or_default();
        if marker.strip_prefix(&prefix).is_some_and(|earlier| earlier != boot) {
            return Ok(Outcome::Reached(Done::Applied));
        }
        self.with_node_lock(plan, || {
            self.record_faults(plan);
            files::write(self.host, &FileSpec::public(UPGRADE_BOOTED, prefix + &boot))?;
            self.reboot(&format!("for the {}", plan.title()))
        })?;
        Ok(Outcome::Rebooting)
    }
}
