//! The ledger: the state of a cluster that must outlive stale files and etcd restores.
//!
//! Each control plane node stores a copy. [`Ledger::merge`] combines two copies, and its result does not depend on the
//! order or the number of merges:
//!
//! - The confirmed configuration with the highest generation wins.
//! - Keys, operators and revocations merge by union. Only a name in [`Ledger::destroyed`] removes a key.
//! - The cluster's identity follows the rules of [`key_record`].

pub mod generation;
pub mod history;
pub mod key_record;
pub mod sealed;
pub mod summary;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::config::FirstVersion;
use crate::node_api::Id;
use crate::node_api::operator::Access;
use crate::role::encryption::{Encryption, Key};
use crate::role::types::DnsName;
use generation::Generation;
use history::History;
use key_record::KeyRecord;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Ledger {
    pub version: FirstVersion,
    /// `None` until the first `kindling apply`.
    pub applied: Option<Generation>,
    pub history: History,
    /// Every encryption key that has not been destroyed, by name.
    pub keys: BTreeMap<String, Key>,
    /// The keys that a confirmed configuration has left out. The API servers read with them only during a restore.
    pub retired: BTreeSet<String>,
    pub destroyed: BTreeSet<String>,
    pub operators: BTreeMap<Id, OperatorRecord>,
    pub revoked: BTreeSet<Id>,
    /// When `kindling node remove` last deleted each Node, in seconds since the epoch.
    pub removed_nodes: BTreeMap<String, u64>,
    /// Has its own version and its own file, so that the agent of release 0.4.0 neither rejects nor erases it.
    #[serde(default, skip_serializing_if = "KeyRecord::is_empty")]
    pub identity: KeyRecord,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorRecord {
    pub name: DnsName,
    /// `None` if the operator is known only from a ClusterRoleBinding.
    pub role: Option<Access>,
    /// `None` if the operator is known only from a secrets file.
    pub grant: Option<Grant>,
}

/// An operator's permissions in Kubernetes. The later of two grants wins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grant {
    /// In seconds since the epoch.
    pub time: u64,
    pub cluster_role: Option<String>,
}

impl Ledger {
    pub fn merge(&mut self, other: Self) {
        let Self {
            version: _,
            applied,
            history,
            keys,
            retired,
            destroyed,
            operators,
            revoked,
            removed_nodes,
            identity,
        } = other;
        self.identity.merge(identity);
        if applied.as_ref().map(Generation::rank) > self.applied.as_ref().map(Generation::rank) {
            self.applied = applied;
        }
        self.history.merge(history);
        self.retired.extend(retired);
        self.destroyed.extend(destroyed);
        self.add_keys(keys.into_values());
        operators.into_iter().for_each(|(id, record)| self.add_operator(id, record));
        self.revoked.extend(revoked);
        for (name, time) in removed_nodes {
            let known = self.removed_nodes.entry(name).or_default();
            *known = time.max(*known);
        }
    }

    /// Adds the keys that have not been destroyed.
    pub fn add_keys(&mut self, keys: impl IntoIterator<Item = Key>) {
        for key in keys {
            self.keys.entry(key.name()).or_insert(key);
        }
        self.keys.retain(|name, _| !self.destroyed.contains(name));
    }

    pub fn add_operator(&mut self, id: Id, record: OperatorRecord) {
        let known = self.operators.entry(id).or_insert_with(|| record.clone());
        // A revocation by ID alone records a placeholder name.
        if (known.name.as_str() == UNKNOWN_OPERATOR, &known.name)
            > (record.name.as_str() == UNKNOWN_OPERATOR, &record.name)
        {
            known.name = record.name;
        }
        known.role = known.role.max(record.role);
        known.grant = known.grant.take().max(record.grant);
    }

    /// Returns a configuration that reads with all keys, including the retired ones.
    pub fn all_keys(&self) -> Encryption {
        Encryption { encrypts: false, keys: self.keys.values().cloned().collect() }
    }

    /// Removes from `wanted` the keys that a stale secrets file must not bring back. The key for new writes stays, and
    /// so do the keys in `current`, because only a rollout can remove those safely.
    pub fn without_retired(&self, mut wanted: Encryption, current: &Encryption) -> Encryption {
        let write_key = wanted.write_key();
        wanted.keys.retain(|key| {
            let name = key.name();
            let is_gone = self.retired.contains(&name) || self.destroyed.contains(&name);
            !is_gone || current.has(&name) || write_key == Some(name)
        });
        wanted
    }

    /// Makes `generation` the applied configuration, with the next number. Does nothing if it is already confirmed.
    pub fn confirm(&mut self, generation: Generation) {
        let number = self.number() + 1;
        let Some(entry) = self.history.get_mut(&generation.id).filter(|it| it.generation.is_none()) else {
            return;
        };
        entry.generation = Some(number);
        self.retired.extend(self.keys.keys().filter(|name| !generation.keys.contains(name)).cloned());
        self.applied = Some(Generation { number, ..generation });
    }

    /// Returns the number of the applied configuration. The settings from the seeds have the number 0.
    pub fn number(&self) -> u64 {
        self.applied.as_ref().map_or(0, |it| it.number)
    }
}

/// The name of an operator of whom only the credential's ID is known.
pub const UNKNOWN_OPERATOR: &str = "unknown";

/// Precedes `NAME:ID` in the name of an operator's Kubernetes user and ClusterRoleBinding.
pub const OPERATOR_PREFIX: &str = "kindling:operator:";
