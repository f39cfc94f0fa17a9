//! Compares this node's faults after its step with those before it, and reports the difference to the coordinator.

use serde::{Deserialize, Serialize};

use super::NodeUpgrader;
use crate::system::config::{current_role, spec_of};
use crate::system::files;
use crate::system::health::gather;
use host::error::StepError;
use host::readable_text;
use model::config::change::Class;
use model::file_spec::FileSpec;
use model::health::{Facts, diagnose};
use model::node_api::views::Fault;
use model::paths::EARLIER_FAULTS;
use model::upgrade::{Check, NodeStatus, Plan, Report};

/// After an upgrade, another release reads this file.
#[derive(Serialize, Deserialize)]
struct Earlier {
    plan: String,
    faults: Vec<Fault>,
}

impl NodeUpgrader<'_> {
    fn health(&self) -> Facts {
        // A configuration change has outdated `self.spec`.
        let current = current_role(self.host).and_then(|role| spec_of(self.host, &role, false));
        gather(self.host, Some(current.as_ref().unwrap_or(self.spec)))
    }

    /// Records the faults that the node has just before its step. A rollback and a reload are not checked.
    pub(super) fn record_faults(&self, plan: &Plan) {
        if plan.is_rollback() || plan.class_of(self.spec.name.as_str()) <= Class::Reload {
            return;
        }
        let found = diagnose(&self.health(), &|_| String::new());
        let earlier = Earlier { plan: plan.id.clone(), faults: [found.faults, found.warnings].concat() };
        let file = FileSpec::secret(EARLIER_FAULTS, serde_json::json!(earlier).to_string());
        // A full disk must not block the step that repairs it.
        if let Err(error) = files::write(self.host, &file) {
            log::warn!("this node's faults will not be checked after its step: {error}");
        }
    }

    fn earlier_faults(&self, plan: &Plan) -> Option<Vec<Fault>> {
        let earlier: Earlier = serde_json::from_str(&readable_text(self.host, EARLIER_FAULTS)?).ok()?;
        (earlier.plan == plan.id).then_some(earlier.faults)
    }

    /// Returns what makes the coordinator wait for the comparison, if there will be one.
    pub(super) fn pending_check(&self, plan: &Plan) -> Option<Check> {
        self.earlier_faults(plan).map(|_| Check::Pending)
    }

    /// Keeps the node's report current while the coordinator checks the node.
    pub(super) fn report_new_faults(&self, plan: &Plan, member: &NodeStatus) -> Result<(), StepError> {
        if !member.awaits_verdict(plan) {
            return Ok(());
        }
        let new = self.earlier_faults(plan).map(|earlier| self.health().new_faults(&earlier));
        self.update_check(member, Some(Check::NewFaults(new.unwrap_or_default())))
    }

    pub(super) fn update_check(&self, member: &NodeStatus, check: Option<Check>) -> Result<(), StepError> {
        match member.report.clone().filter(|report| report.check != check) {
            Some(report) => self.publish(&Report { check, ..report }, false),
            None => Ok(()),
        }
    }
}
