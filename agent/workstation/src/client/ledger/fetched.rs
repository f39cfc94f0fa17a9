//! Reads what the control plane nodes have and a secrets file may lack.

use std::collections::BTreeSet;

use time::OffsetDateTime;

use super::{Owner, adopt, summary};
use crate::console;
use crate::project::cluster_file::Cluster;
use crate::project::secrets::Secrets;
use model::config::key_change::Conflict;
use model::error::CliError;
use model::ledger::Ledger;
use model::pki::PkiError;
use model::role::encryption::{Encryption, Key};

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
        let (before, retired) = (secrets.key_state(), secrets.retired.clone());
        *secrets = secrets.clone().following(&self.ledger.identity, OffsetDateTime::now_utc())?;
        let mut changes = Vec::from_iter(match secrets.key_state() {
            state if state != before => Some(format!(
                "follow the cluster's rotation to {}; `kindling render` then updates the seeds",
                state.phase.map_or("its end".into(), |phase| format!("the phase {phase}"))
            )),
            _ => (secrets.retired != retired).then(|| "record the keys that rotations have dropped".into()),
        });
        changes.extend(adopt::keys(
            &mut secrets.components.encryption_keys,
            &self.ledger,
            self.write_key.as_deref(),
        ));
        if let Some(api) = &mut secrets.node_api {
            changes.extend(adopt::operators(api, &self.ledger)?);
        }
        let passwords = adopt::passwords(secrets, cluster, &self.ledger, replace);
        changes.extend(passwords.iter().map(|name| format!("add {name}")));
        Ok(changes)
    }

    /// Fails if no fetch can make `secrets` current. A file that only lacks the next keys of a rotation still works.
    pub fn check(&self, secrets: &Secrets) -> Result<(), Conflict> {
        let record = &self.ledger.identity;
        let followed = secrets.clone().following(record, OffsetDateTime::now_utc());
        match followed.as_ref().unwrap_or(secrets).propose(record, false) {
            Err(conflict @ Conflict::UnknownTrusted) => {
                console::warn(format!("{conflict}\n  remedy: {}", conflict.remedy()));
                Ok(())
            }
            result => result.map(drop),
        }
    }

    /// Adds the keys of seeds that the ledger has not `retired`. Without a cluster, the seeds also decide the write key.
    pub fn add_seeds(&mut self, seeds: &[Encryption], retired: &BTreeSet<String>, own: &[Key]) {
        let keys = seeds.iter().flat_map(|it| &it.keys).filter(|key| !retired.contains(&key.name()));
        self.ledger.add_keys(keys.cloned());
        if self.write_key.is_none() {
            self.ledger.retired.extend(retired.iter().cloned());
            let candidates =
                seeds.iter().filter_map(Encryption::write_key).filter(|it| !retired.contains(it));
            // A seed with a key that the file lacks is newer than the other seeds.
            self.write_key = candidates.min_by_key(|name| own.iter().any(|key| key.name() == *name));
        }
    }

    /// Names the passwords and secret files that both `secrets` and the cluster have, with different values.
    pub fn differing(&self, secrets: &Secrets, cluster: &Cluster) -> Vec<String> {
        let mut secrets = secrets.clone();
        adopt::passwords(&mut secrets, cluster, &self.ledger, false);
        adopt::passwords(&mut secrets, cluster, &self.ledger, true)
    }
}
