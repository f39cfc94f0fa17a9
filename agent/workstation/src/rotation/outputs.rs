//! Rewrites the seeds and the credentials in the cluster directory for the current phase of a rotation.

use time::OffsetDateTime;

use super::Rotator;
use crate::client::connector;
use crate::project::directory::seen::Seen;
use crate::project::directory::{KUBECONFIG, Lock};
use crate::project::secrets::node_api::NodeApiSecrets;
use crate::project::secrets::{Secrets, credentials, kubeconfig};
use crate::project::seeds::{self, existing};
use model::error::CliError;
use model::node_api::operator::Operator;

impl Rotator<'_> {
    /// Fails if new seeds would overwrite the last copy of a key.
    pub fn check_outputs(&self, secrets: &Secrets) -> Result<(), CliError> {
        let (out, seen) = (self.directory.seeds(), Seen::read(&self.directory, &self.cluster.name));
        existing::check(&out, secrets)?;
        Ok(existing::check_keys(&out, self.cluster.nodes.iter().map(|it| &it.name), |key| {
            secrets.components.encryption_keys.contains(key) || seen.retired.contains(&key.name())
        })?)
    }

    /// Returns the colleagues who need new files.
    pub fn operators(&self, secrets: &Secrets) -> Vec<&Operator> {
        let revoked = secrets.node_api.as_ref().map(NodeApiSecrets::revoked).unwrap_or_default();
        self.colleagues.iter().filter(|it| !revoked.contains(&it.id)).collect()
    }

    pub fn write_outputs(&self, secrets: &Secrets) -> Result<(), CliError> {
        let _lock = Lock::acquire(self.file.path())?;
        let mut cluster = self.cluster.clone();
        cluster.is_running = true;
        seeds::write(&cluster, secrets, &self.directory.seeds(), None, None, false)?;
        if let Some(backup) =
            existing::move_outdated(&self.directory.seeds(), secrets, OffsetDateTime::now_utc())?
        {
            self.console.print(format!(
                "moved the other seeds, which have the previous keys, to {}; to recreate those for a hypervisor, render them again with --target",
                backup.display()
            ));
        }
        connector::local_state()
            .map(|state| kubeconfig::refresh(&state.join(KUBECONFIG), secrets))
            .transpose()?;
        let directory = self.directory.operators();
        self.operators(secrets)
            .into_iter()
            .try_for_each(|it| credentials::write(self.cluster, secrets, it, &directory))
    }
}
