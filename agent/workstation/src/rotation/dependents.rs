//! Predicts what the rest of a rotation restarts, waits for, replaces and deletes inside the cluster.

use std::collections::BTreeSet;

use serde::Serialize;

use super::workloads::{self, Stale};
use super::{Rotator, changes_cluster_ca, changes_token_key, phase};
use crate::client::kubernetes::refused;
use crate::project::secrets::Secrets;
use crate::project::secrets::rotation::Phase;
use host::api::disruption::{Effect, Placement, Step, Workload};
use host::api::objects::Metadata;
use host::api::read::Reader;
use host::api::tokens;
use host::kube::KubeError;
use model::error::CliError;

#[derive(Debug, Default, Serialize)]
pub struct Dependents {
    pub restarted: BTreeSet<Workload>,
    /// The pods that only their owner can replace.
    pub manual: BTreeSet<Workload>,
    /// The restarts that would wait at present, each with the reason.
    pub blocked: BTreeSet<String>,
    pub token_secrets: Vec<String>,
    pub bootstrap_tokens: Vec<String>,
    /// The plan prints these as `disruptions`, like every other command.
    #[serde(skip)]
    pub effects: Vec<Effect>,
}

impl Dependents {
    /// `skip` lists the nodes that keep their keys.
    pub fn find(kube: &impl Reader, secrets: &Secrets, skip: &[String]) -> Result<Self, KubeError> {
        let (mut found, is_due) = (Self::default(), |last| phase(secrets) <= Some(last));
        let causes = [
            (changes_cluster_ca(secrets) && is_due(Phase::Restart))
                .then(|| Stale::ClusterCa(secrets.server_trust())),
            (changes_token_key(secrets) && is_due(Phase::Sign)).then_some(Stale::CniToken(None)),
            changes_token_key(secrets).then(|| Stale::token_secrets(secrets)),
        ];
        let names = |list: Vec<Metadata>| list.iter().map(Metadata::full_name).collect();
        for stale in causes.iter().flatten() {
            let workloads = workloads::find(kube, stale, skip)?;
            let (placement, restarts) = (Placement::new(&workloads.snapshot), workloads.restarts());
            for restart in restarts.iter().filter(|it| !it.stale.is_empty()) {
                let is_manual = placement.next_step(restart) == Step::Manual;
                let list = if is_manual { &mut found.manual } else { &mut found.restarted };
                list.insert(restart.workload.clone());
            }
            for effect in placement.predict_restarts(&restarts).effects {
                found.blocked.extend(effect.reason.blocks().then(|| effect.message.clone()));
                found.effects.extend((!found.effects.contains(&effect)).then_some(effect));
            }
            if let Stale::TokenSecrets(keys) = stale {
                found.token_secrets = names(tokens::signed_by_other_keys(kube, keys)?);
            }
        }
        if changes_cluster_ca(secrets) && !secrets.is_renewal() {
            found.bootstrap_tokens = names(tokens::bootstrap_tokens(kube)?);
        }
        Ok(found)
    }
}

impl Rotator<'_> {
    pub fn dependents(&self, secrets: &Secrets) -> Result<Dependents, CliError> {
        Ok(Dependents::find(&self.session(secrets)?.kube, secrets, self.skip).map_err(refused)?)
    }
}
