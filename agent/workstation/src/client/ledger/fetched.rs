//! Reads what the control plane nodes have and a secrets file may lack.

use super::{Owner, adopt, summary};
use crate::project::cluster_file::Cluster;
use crate::project::secrets::Secrets;
use model::error::CliError;
use model::ledger::Ledger;
use model::pki::PkiError;

#[derive(Default)]
pub struct Fetched {
    pub ledger: Ledger,
    write_key: Option<String>,
}

impl Fetched {
    pub fn from(cluster: &Cluster, secrets: &Secrets) -> Result<Self, CliError> {
        let owner = Owner::new(cluster, secrets)?;
        let ledger = owner.read()?;
        let confirmed = ledger.applied.as_ref().and_then(|it| it.write_key.clone());
        Ok(Self { write_key: confirmed.or_else(|| summary(&owner.fleet)?.api_server.write_key), ledger })
    }

    /// Describes each change, in the imperative. With `replace`, the applied passwords replace those in `secrets`.
    pub fn add_to(
        &self,
        secrets: &mut Secrets,
        cluster: &Cluster,
        replace: bool,
    ) -> Result<Vec<String>, PkiError> {
        let mut changes =
            adopt::keys(&mut secrets.components.encryption_keys, &self.ledger, self.write_key.as_deref());
        if let Some(api) = &mut secrets.node_api {
            changes.extend(adopt::operators(api, &self.ledger)?);
        }
        changes.extend(adopt::passwords(secrets, cluster, &self.ledger, replace));
        Ok(changes)
    }
}
