//! What any operator may read of a node's ledger: names, but no keys and no settings.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::history::{Kind, Origin, Outcome};
use super::key_record::{KeyRecord, KeySet};
use super::{Ledger, OperatorRecord};
use crate::digest::sha256;
use crate::node_api::Id;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// A merge changes neither of two ledgers if this and `identity` are equal.
    pub digest: String,
    /// The number of the applied configuration.
    pub generation: u64,
    /// Oldest first.
    pub history: Vec<Rollout>,
    /// The names of all encryption keys that the node has.
    pub keys: BTreeSet<String>,
    pub retired: BTreeSet<String>,
    pub destroyed: BTreeSet<String>,
    pub operators: BTreeMap<Id, OperatorRecord>,
    pub revoked: BTreeSet<Id>,
    /// The state of this node's API server.
    pub api_server: KeyUse,
    #[serde(default)]
    pub identity: KeyRecord,
    /// The keys that this node uses. `None` from the agent of release 0.4.0.
    #[serde(default)]
    pub node_keys: Option<KeySet>,
}

/// The encryption keys of one API server, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyUse {
    pub write_key: Option<String>,
    /// The keys from the secrets file that are in the API server's configuration.
    pub keys: BTreeSet<String>,
    /// The keys with which this node could restore a snapshot, each as `PROVIDER/KEY`.
    pub restorable: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    pub id: String,
    pub kind: Kind,
    pub generation: Option<u64>,
    pub outcome: Outcome,
    #[serde(flatten)]
    pub origin: Origin,
}

impl Rollout {
    /// Whether `other` is this generation, or precedes it. Only a rollout without a generation depends on a clock.
    pub fn includes(&self, other: &Self) -> bool {
        match other.generation {
            Some(_) => other.generation <= self.generation,
            None => other.origin.time < self.origin.time,
        }
    }
}

impl Summary {
    /// Returns the rollout that has confirmed the applied configuration.
    pub fn current(&self) -> Option<&Rollout> {
        self.history.iter().rfind(|it| it.generation == Some(self.generation))
    }
}

impl Ledger {
    pub fn summary(&self, api_server: KeyUse) -> Summary {
        let rollout = |(id, entry): (&str, &super::history::Entry)| Rollout {
            id: id.to_owned(),
            kind: entry.details.kind,
            generation: entry.generation,
            outcome: entry.outcome,
            origin: entry.details.origin.clone(),
        };
        let keys = BTreeSet::from_iter(self.keys.keys().cloned());
        // The digest covers no secret, so that it does not help to guess a password.
        let applied = self.applied.as_ref().map(|it| (it.number, it.time, &it.id));
        let Self { history, retired, destroyed, operators, revoked, removed_nodes, .. } = self;
        let public = serde_json::json!([
            applied,
            history,
            keys,
            retired,
            destroyed,
            operators,
            revoked,
            removed_nodes
        ]);
        Summary {
            digest: sha256(public.to_string()),
            generation: self.number(),
            history: history.oldest_first().into_iter().map(rollout).collect(),
            keys,
            retired: retired.clone(),
            destroyed: destroyed.clone(),
            operators: operators.clone(),
            revoked: revoked.clone(),
            api_server,
            identity: self.identity.clone(),
            node_keys: None,
        }
    }
}
