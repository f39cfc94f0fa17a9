//! Finds the encryption keys for a restore, and proves on a node that they decrypt the snapshot.

use serde::de::IgnoredAny;
use time::OffsetDateTime;

use super::source::Source;
use crate::client::ledger::{self, Owner};
use crate::client::node_api::results::{PerNode, successes};
use crate::client::node_api::{Fleet, Runner};
use crate::console;
use crate::project::cluster_file::Node;
use crate::project::secrets::sealed::SecretsFile;
use crate::project::secrets::{Expired, Secrets};
use model::error::CliError;
use model::ledger::Ledger;
use model::ledger::summary::Summary;
use model::node_api::Id;
use model::node_api::call::Call;
use model::node_api::operation::Operation;
use model::role::encryption::{Encryption, FLAG};
use model::role::types::RoleName;

/// Loads the secrets file if there is one. A colleague restores with the cluster's keys alone.
pub fn optional_secrets(file: &SecretsFile, is_required: bool) -> Result<Option<Secrets>, CliError> {
    match Secrets::load_with(file, None, OffsetDateTime::now_utc(), Expired::All) {
        Err(report) if is_required => Err(report.into()),
        loaded => Ok(loaded.ok().map(|(secrets, _)| secrets)),
    }
}

/// The keys that are available for a restore.
pub struct Keys<'f> {
    fleet: &'f Fleet,
    pub summaries: Vec<PerNode<'f, Summary>>,
    secrets: Option<Secrets>,
}

impl<'f> Keys<'f> {
    pub fn find(fleet: &'f Fleet, secrets: Option<Secrets>) -> Self {
        Self { fleet, summaries: ledger::summaries(fleet), secrets }
    }

    fn is_external(&self) -> bool {
        self.fleet.cluster.etcd_role() == RoleName::Etcd
    }

    /// Adds the keys that the node may lack to the upload of `source`.
    pub fn add_to(&self, source: &mut Source<'_>) -> Result<(), CliError> {
        source.unseal(self.secrets.as_ref()).map(|()| source.supply(&self.only_in_file()))
    }

    /// Returns the keys that only the secrets file has.
    fn only_in_file(&self) -> Encryption {
        let (Some(secrets), Some(known)) = (&self.secrets, ledger::combine(&self.summaries)) else {
            return Encryption::default();
        };
        let mut keys = secrets.components.encryption_keys.clone();
        // With an external etcd, the keys reach the API servers through the ledger, which refuses a destroyed key.
        keys.retain(|key| {
            !(known.keys.contains(&key.name()) || self.is_external() && known.destroyed.contains(&key.name()))
        });
        Encryption {
            encrypts: false,
            keys: if self.fleet.cluster.setup.encryption.encrypts { keys } else { Vec::new() },
        }
    }

    /// Has a control plane node decrypt the snapshot.
    pub fn verify(&self, runner: &Runner<'_>, source: &Source<'_>) -> Result<&'f Node, CliError> {
        let source = &if self.is_external() { source.for_external_etcd(self.fleet) } else { source.clone() };
        let owner = source.stored.as_ref().map(|(node, _)| &node.name);
        let candidates =
            || self.summaries.iter().filter(|(node, _)| owner.is_none_or(|name| *name == node.name));
        let (node, result) =
            candidates().min_by_key(|(_, it)| it.is_err()).expect("a cluster has a control plane node");
        result.as_ref().map_err(Clone::clone)?;
        let upload = Id::random()?;
        let verify = Operation::VerifySnapshot { snapshot: source.on_the_node(&upload) };
        let result = source.upload(runner, node, &upload).and_then(|()| Ok(runner.run(node, verify)?));
        if let Err(error) = self.fleet.call::<IgnoredAny>(node, &Call::DiscardUpload(upload)) {
            console::warn(format!("cannot delete the uploaded snapshot: {error}"));
        }
        result.map(|()| *node)
    }

    /// An external etcd node has no keys, and cannot check the snapshot itself.
    pub fn verify_for_external_etcd(&self, runner: &Runner<'_>, source: &Source<'_>) -> Result<(), CliError> {
        let cluster = &self.fleet.cluster;
        let encrypts =
            cluster.setup.encryption.encrypts || cluster.arguments.api_server_args.contains_key(FLAG);
        let has_verifier = successes(&self.summaries).next().is_some();
        if self.is_external() && (has_verifier || encrypts) {
            self.verify(runner, source)?;
        }
        Ok(())
    }

    /// Gives the API servers of an external etcd the keys with which the snapshot was verified.
    pub fn share_for_external_etcd(&self) -> Result<(), CliError> {
        let mut additions = Ledger::default();
        additions.add_keys(self.only_in_file().keys);
        if let Some(secrets) =
            self.secrets.as_ref().filter(|_| self.is_external() && !additions.keys.is_empty())
        {
            Owner::new(&self.fleet.cluster, secrets)?.exchange(&additions)?;
        }
        Ok(())
    }
}
