//! Checks a configuration change against the running cluster, before anything is changed.

use super::generation::Generation;
use super::{manifests, pod_security};
use crate::client::diff::Diff;
use crate::client::disruption::Forecast;
use crate::client::kubernetes::refused;
use crate::client::rollout::launch::Launch;
use crate::client::rollout::refusal::Refusal;
use crate::project::cluster_file::Cluster;
use model::error::CliError;
use model::upgrade::Plan;

#[derive(Default)]
pub struct Checks {
    pub blockers: Vec<Refusal>,
    pub warnings: Vec<String>,
    pub forecast: Forecast,
}

impl Checks {
    pub fn of(
        launch: &Launch<'_>,
        cluster: &Cluster,
        plan: &Plan,
        diff: &Diff,
        generation: &Generation<'_>,
        ignores_pod_security: bool,
    ) -> Result<Self, CliError> {
        let (kube, has_changes) = (&launch.session.kube, diff.changes().next().is_some());
        let mut blockers = if has_changes { launch.refusals(plan)? } else { Vec::new() };
        blockers.extend(generation.unreadable().filter(|_| has_changes));
        blockers.extend(manifests::refusals(cluster, diff));
        let mut warnings = launch.warnings(plan);
        let forecast = Forecast::check(kube, plan, &mut blockers, &mut warnings);
        let rejected = pod_security::refusals(kube, cluster, diff).map_err(refused)?;
        if ignores_pod_security {
            warnings.extend(rejected.into_iter().map(|it| it.cause));
        } else {
            blockers.extend(rejected);
        }
        warnings.extend(diff.passes.iter().map(|pass| {
            format!(
                "an additional rollout will first {}; keep this command running, or repeat it",
                pass.purpose()
            )
        }));
        Ok(Self { blockers, warnings, forecast })
    }
}
