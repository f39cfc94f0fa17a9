//! Combines the operators in the cluster directory with those in the cluster.

use time::OffsetDateTime;

use crate::client::kubernetes;
use crate::client::ledger::{self, Owner, adopt};
use crate::console;
use crate::project::cluster_file::Cluster;
use crate::project::directory::ClusterDirectory;
use crate::project::files;
use crate::project::secrets::node_api::{ADMIN, NodeApiSecrets};
use crate::project::secrets::sealed::SecretsFile;
use crate::project::secrets::{Secrets, change};
use host::api::operators as rbac;
use host::kube::{Kube, KubeError};
use model::error::CliError;
use model::ledger::{Grant, Ledger};
use model::node_api::operator::Operator;

pub struct Registry {
    pub cluster: Cluster,
    pub secrets: Secrets,
    /// The credentials that the secrets file, the records or the ledger lists.
    pub api: NodeApiSecrets,
    pub owner: Owner,
    pub file: SecretsFile,
    /// Empty if no control plane node has provided it.
    pub ledger: Ledger,
}

impl Registry {
    pub fn load(
        cluster: Cluster,
        secrets: Secrets,
        file: SecretsFile,
        directory: &ClusterDirectory,
    ) -> Result<Self, CliError> {
        let mut api = secrets.node_api.clone().ok_or_else(|| {
            files::problem(
                file.path(),
                "the file has no keys for the node API",
                "run `kindling secrets add-node-api`",
            )
        })?;
        directory.issued().read()?.into_iter().for_each(|operator| api.insert(operator));
        let owner = Owner::new(&cluster, &secrets)?;
        let mut registry = Self { cluster, secrets, api, owner, file, ledger: Ledger::default() };
        match registry.owner.read() {
            Ok(ledger) => registry.ledger = ledger,
            Err(error) => console::warn(format!("only this directory's operators are known: {error}")),
        }
        adopt::operators(&mut registry.api, &registry.ledger)?;
        Ok(registry)
    }

    /// Returns the colleagues and systems whose credentials are neither revoked nor expired.
    pub fn colleagues(&self) -> Vec<Operator> {
        let active = self.api.credentials.iter().filter(|it| !it.revoked).map(|it| it.operator.clone());
        active.filter(|it| it.name.as_str() != ADMIN && !it.is_expired(OffsetDateTime::now_utc())).collect()
    }

    /// Adds the revocations to the file, which another command may have changed since it was read.
    pub fn save_revocations(&self) -> Result<(), CliError> {
        change::change(&self.file, OffsetDateTime::now_utc(), false, |mut secrets| {
            secrets.node_api.iter_mut().for_each(|api| api.merge_revocations(&self.api));
            Ok(secrets)
        })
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
        self.owner.exchange(&additions).map(drop).map_err(|error| error.to_string())
    }

    /// Connects with a new admin certificate, so that an expired one cannot prevent a revocation.
    pub fn kubernetes(&self) -> Result<Kube, KubeError> {
        let config = kubernetes::owner_kubeconfig(&self.cluster, &self.secrets)
            .map_err(|error| KubeError::Client(error.to_string()))?;
        kubernetes::reach(&config, Some(&self.cluster)).map(|(kube, ..)| kube)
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
        host::api::status_access::reconcile(kube)?;
        Ok(changes)
    }
}
