//! Combines the operators that the secrets file lists with those that the cluster knows.

use time::OffsetDateTime;

use super::Common;
use crate::cluster_file::Cluster;
use crate::flags::{Context, load_inputs};
use crate::ledger::{self, Owner, adopt};
use crate::secrets::kubeconfig::kubeconfig_for;
use crate::secrets::node_api::{ADMIN, NodeApiSecrets};
use crate::secrets::sealed::SecretsFile;
use crate::secrets::{Expired, Secrets, new};
use crate::{files, survey};
use host::api::kubeconfig::Kubeconfig;
use host::api::operators as rbac;
use host::kube::{Kube, KubeError};
use model::error::CliError;
use model::ledger::{Grant, Ledger};
use model::node_api::operator::Operator;
use model::pki;

pub struct Registry {
    pub cluster: Cluster,
    pub secrets: Secrets,
    /// The credentials of both sources.
    pub api: NodeApiSecrets,
    pub owner: Owner,
    pub json: bool,
    file: SecretsFile,
    /// Empty if no control plane node has provided it.
    ledger: Ledger,
}

impl Registry {
    pub fn load(cx: &Context, common: &Common) -> Result<Self, CliError> {
        let file = common.inputs.secrets(cx)?;
        let (cluster, secrets) = load_inputs(common.inputs.cluster_file.path(), &file, Expired::All)?;
        let api = secrets.node_api.clone().ok_or_else(|| {
            files::problem(
                file.path(),
                "the file has no keys for the node API",
                "run `kindling secrets add-node-api`",
            )
        })?;
        let owner = Owner::new(&cluster, &secrets)?;
        let mut registry =
            Self { cluster, secrets, api, owner, json: common.json, file, ledger: Ledger::default() };
        match registry.owner.read().or_else(|error| match error.has_old_agent {
            true => registry.bound_operators().map_err(|error| error.to_string()),
            false => Err(error.to_string()),
        }) {
            Ok(ledger) => registry.ledger = ledger,
            Err(error) => {
                eprintln!("kindling: warning: only the secrets file's operators are known: {error}")
            }
        }
        adopt::operators(&mut registry.api, &registry.ledger)?;
        Ok(registry)
    }

    /// Agents without a ledger record an operator only in a ClusterRoleBinding.
    fn bound_operators(&self) -> Result<Ledger, KubeError> {
        let mut ledger = Ledger::default();
        rbac::import(&mut ledger, &rbac::bindings(&self.kubernetes()?)?);
        Ok(ledger)
    }

    /// Adds the credentials to the file, which another command may have changed since it was read.
    pub fn save(&self) -> Result<(), CliError> {
        Ok(new::change(&self.file, OffsetDateTime::now_utc(), false, |mut secrets| {
            secrets.node_api.iter_mut().for_each(|api| api.merge(&self.api));
            Ok(secrets)
        })?)
    }

    /// Adds the credentials to the cluster's ledger, with the new ClusterRole of one operator.
    pub fn share(&self, grant: Option<(&Operator, Option<&str>)>) -> Result<(), String> {
        let mut additions = adopt::ledger_of(&self.api);
        if let Some((operator, cluster_role)) = grant {
            // The new grant must win even if this workstation's clock is behind.
            let known = self.ledger.operators.get(&operator.id).and_then(|it| it.grant.as_ref());
            let grant = Grant {
                time: ledger::now().max(known.map_or(0, |it| it.time + 1)),
                cluster_role: cluster_role.map(str::to_owned),
            };
            additions.operators.entry(operator.id.clone()).and_modify(|it| it.grant = Some(grant));
        }
        self.owner
            .exchange(&additions)
            .map(drop)
            .or_else(|error| if error.has_old_agent { Ok(()) } else { Err(error.to_string()) })
    }

    /// Connects with a new admin certificate, so that an expired one cannot prevent a revocation.
    pub fn kubernetes(&self) -> Result<Kube, KubeError> {
        let admin = pki::admin(&self.secrets.ca, OffsetDateTime::now_utc())
            .map_err(|error| KubeError::Client(error.to_string()))?;
        let config = Kubeconfig::parse(kubeconfig_for(&self.cluster, &self.secrets, ADMIN, &admin).expose())
            .expect("a rendered kubeconfig is valid");
        survey::reach(&config, Some(&self.cluster)).map(|(kube, ..)| kube)
    }

    /// Removes the revoked users from all bindings, and restores the missing bindings. Describes each change.
    pub fn update_bindings(&self, kube: &Kube) -> Result<Vec<String>, KubeError> {
        let revoked = self.api.revoked();
        let unbound = rbac::unbind(kube, &|id| revoked.contains(id))?;
        let mut changes =
            Vec::from_iter(unbound.iter().map(|name| format!("removed a revoked user from {name}")));
        let bindings = rbac::bindings(kube)?;
        let mut ledger = Ledger { revoked, ..self.ledger.clone() };
        rbac::import(&mut ledger, &bindings);
        changes.extend(rbac::restore_bindings(kube, &ledger, &bindings)?);
        Ok(changes)
    }
}
