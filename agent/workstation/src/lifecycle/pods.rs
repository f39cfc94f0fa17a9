//! Reports what a reboot, a shutdown or a removal does to the workloads, before the first node is drained.

use std::cell::OnceCell;

use crate::client::disruption::{NO_EFFECT, UNKNOWN_EFFECT, remedy, warning};
use crate::client::kubernetes::refused;
use crate::client::node_api::{NodeError, Runner};
use crate::project::cluster_file::Node;
use host::api::disruption::{Absence, Caution, Departure, Prediction, Reason, Snapshot};
use host::error::StepError;
use host::kube::Kube;
use model::text::output::short_list;

const OVERRIDE: &str = "--no-drain";

pub struct PodGuard<'a> {
    rounds: Vec<Vec<Departure>>,
    connect: &'a dyn Fn() -> Result<Kube, StepError>,
    /// The predictions at the start of the real run, and of the preview before its prompt.
    predicted: [OnceCell<Result<Prediction, StepError>>; 2],
}

impl<'a> PodGuard<'a> {
    pub fn new(
        selected: &[&Node],
        absence: Absence,
        drains: bool,
        connect: &'a dyn Fn() -> Result<Kube, StepError>,
    ) -> Self {
        let caution = if drains { Caution::DegradedWorkloads } else { Caution::Nothing };
        // Without a drain, only a removal deletes pods. The other commands must also be quick while the API is down.
        let affected =
            selected.iter().filter(|it| it.role.runs_kubelet() && (drains || absence == Absence::Removal));
        let departures = affected.map(|it| Departure::new(it.name.as_str(), absence, caution));
        let rounds = match absence {
            Absence::Brief => departures.map(|it| vec![it]).collect(),
            Absence::Shutdown | Absence::Removal => vec![departures.collect()],
        };
        Self { rounds, connect, predicted: Default::default() }
    }

    /// Prints the effects of `node`'s absence. Fails if the drain of any selected node cannot finish.
    pub fn check(&self, runner: &Runner<'_>, node: &Node) -> Result<(), NodeError> {
        let name = node.name.as_str();
        if self.rounds.iter().flatten().all(|it| it.node != name) {
            return Ok(());
        }
        let predict =
            || Ok(Snapshot::read(&(self.connect)()?).map_err(refused)?.predict_drains(&self.rounds));
        let effects = match self.predicted[usize::from(runner.dry_run)].get_or_init(predict) {
            Ok(prediction) => &prediction.effects,
            // The drain needs only the node API, and applies the rule itself.
            Err(error) => {
                runner.report(node, &format!("warning: {UNKNOWN_EFFECT}: {}", error.cause));
                runner.attach("disruptions", &());
                return Ok(());
            }
        };
        let own = Vec::from_iter(effects.iter().filter(|it| it.nodes.contains(name)));
        runner.attach("disruptions", &own);
        if own.is_empty() {
            runner.report(node, NO_EFFECT);
        }
        for effect in own.iter().filter(|it| !it.refused) {
            runner.report(node, &format!("warning: {}", warning(effect, OVERRIDE)));
        }
        let refused = Vec::from_iter(effects.iter().filter(|it| it.refused));
        let Some(first) = refused.first() else { return Ok(()) };
        let remedy = match first.reason {
            Reason::BlockingDisruptionBudget => remedy(OVERRIDE),
            _ => format!("repair that replica first. To accept the outage, pass {OVERRIDE}"),
        };
        // In JSON, a refused node has only this error.
        let outages = own.iter().filter(|it| it.reason == Reason::WorkloadDown);
        let causes = Vec::from_iter(refused.iter().chain(outages).map(|it| it.message.clone()));
        Err(NodeError::failed(node, short_list(&causes), remedy))
    }
}
