//! Predicts what a command's drains do to the workloads, and words that as refusals and warnings.

use std::collections::BTreeSet;

use crate::console::Console;
use host::api::disruption::{Absence, Caution, Departure, Effect, Prediction, Snapshot};
use host::api::objects::{Node, Taint};
use host::api::read::Reader;
use host::api::upgrade::node_status;
use host::kube::KubeError;
use model::config::change::Class;
use model::role::types::RoleName;
use model::upgrade::{NodeStatus, Plan, Work};

use super::rollout::refusal::{Reason, Refusal};

/// What a prediction without effects prints.
pub const NO_EFFECT: &str = "no workload is expected to be down";
pub const UNKNOWN_EFFECT: &str = "cannot predict the effect on the workloads";

/// Returns the remedy for a drain that cannot finish. `flags` let it continue.
pub fn remedy(flags: &str) -> String {
    format!("add a node with room for the pods, or relax the budget. To accept the outage, pass {flags}")
}

/// Returns the effect's message. If it holds up a drain, the text ends with `flags`, which override that.
pub fn warning(effect: &Effect, flags: &str) -> String {
    let hint = if effect.reason.blocks() { format!("; to override it, pass {flags}") } else { String::new() };
    format!("{}{hint}", effect.message)
}

/// The prediction for the drains of a rollout.
#[derive(Default)]
pub struct Forecast {
    prediction: Prediction,
    has_drains: bool,
    is_unknown: bool,
}

impl Forecast {
    pub fn of(kube: &impl Reader, plan: &Plan) -> Result<Self, KubeError> {
        if !plan.drains() {
            return Ok(Self::default());
        }
        let snapshot = Snapshot::read(kube)?;
        let rounds = rounds(plan, &snapshot.nodes);
        let mut prediction = snapshot.predict_drains(&rounds);
        // A rollback may be the repair of the cluster, and its first nodes may be the ones that matter.
        prediction.effects.iter_mut().for_each(|it| it.refused &= !plan.is_rollback());
        Ok(Self { prediction, has_drains: !rounds.is_empty(), is_unknown: false })
    }

    /// Adds the effects to a command's other checks. An error is only a warning, because each drain applies the rule.
    pub fn check(
        kube: &impl Reader,
        plan: &Plan,
        refusals: &mut Vec<Refusal>,
        warnings: &mut Vec<String>,
    ) -> Self {
        let forecast = Self::of(kube, plan).unwrap_or_else(|error| {
            warnings.push(format!("{UNKNOWN_EFFECT}: {error}"));
            Self { is_unknown: true, ..Self::default() }
        });
        refusals.extend(forecast.refusals());
        warnings.extend(forecast.warnings().map(|(_, text)| text));
        forecast
    }

    /// Returns the value of the JSON key `disruptions`.
    pub fn effects(&self) -> Option<&Prediction> {
        (!self.is_unknown).then_some(&self.prediction)
    }

    pub fn refusals(&self) -> impl Iterator<Item = Refusal> {
        let refused = self.prediction.effects.iter().filter(|it| it.refused);
        refused
            .map(|it| Refusal::new(Reason::ChangeNotPossible, &it.message, remedy(&force_drain(&it.nodes))))
    }

    pub fn warnings(&self) -> impl Iterator<Item = (&Effect, String)> {
        let others = self.prediction.effects.iter().filter(|it| !it.refused);
        others.map(|it| (it, warning(it, &force_drain(&it.nodes))))
    }

    pub fn print_if_harmless(&self, console: Console) {
        if self.has_drains && self.prediction.effects.is_empty() {
            console.print(NO_EFFECT);
        }
    }
}

fn force_drain(nodes: &BTreeSet<String>) -> String {
    match nodes.len() {
        0..=3 => Vec::from_iter(nodes.iter().map(|it| format!("--force-drain {it}"))).join(" "),
        _ => "--force-drain NODE for each of these nodes".into(),
    }
}

/// Returns the drains of `plan`. Each control plane node has its own round, and workers share one only within a zone.
fn rounds(plan: &Plan, nodes: &[Node]) -> Vec<Vec<Departure>> {
    let mut drained = Vec::from_iter(nodes.iter().filter(|it| it.is_ready()).map(node_status));
    drained.retain(|it| {
        !it.is_skipped(plan) && !it.has_changed(plan) && plan.class_of(&it.name) >= Class::Drain
    });
    drained.sort_by(|one, other| {
        (one.role == RoleName::Worker, &one.zone).cmp(&(other.role == RoleName::Worker, &other.zone))
    });
    let workers = plan.ramp.as_ref().map_or(plan.workers, |it| it.max_workers).max(1);
    let groups = drained.chunk_by(|one, next| (one.role, &one.zone) == (next.role, &next.zone));
    let rounds =
        groups.flat_map(|group| group.chunks(if group[0].role == RoleName::Worker { workers } else { 1 }));
    rounds.map(|round| round.iter().map(|it| departure(plan, it)).collect()).collect()
}

fn departure(plan: &Plan, member: &NodeStatus) -> Departure {
    let node = member.name.as_str();
    let caution = match plan.is_rollback() {
        _ if plan.force_drain.contains(node) => Caution::Nothing,
        true => Caution::Budgets,
        false => Caution::DegradedWorkloads,
    };
    let added = plan.targets().get(node).into_iter().flat_map(|it| &it.edit.add_taints);
    let new_taints = added.map(|it| Taint {
        key: it.key.clone(),
        value: Some(it.value.clone()),
        effect: it.effect.clone(),
    });
    let follows_upgrade = matches!(plan.work, Work::Upgrade(_)) && member.role == RoleName::Worker;
    Departure {
        new_taints: new_taints.collect(),
        follows_upgrade,
        ..Departure::new(node, Absence::Brief, caution)
    }
}
