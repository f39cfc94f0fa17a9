//! Tells the operator whose configuration an apply would replace, and records who has applied the new one.

use std::collections::BTreeSet;
use std::path::Path;

use crate::client::diff::Diff;
use crate::client::ledger::{self, describe};
use crate::client::node_api::Fleet;
use crate::project::directory::ClusterDirectory;
use crate::project::directory::seen::{self, Seen, Staleness};
use model::ledger::history::Origin;
use model::ledger::summary::{Rollout, Summary};

/// The history lists at most this many keys for one rollout.
const MAX_LISTED_CHANGES: usize = 20;

/// The applied configuration, as this directory relates to it. It is unknown if the agents predate the ledger.
pub struct Generation {
    ledger: Summary,
    seen: Seen,
    digest: Option<String>,
}

impl Generation {
    pub fn read(fleet: &Fleet, cluster_file: &Path) -> Self {
        let seen = Seen::read(&ClusterDirectory::of(cluster_file), &fleet.cluster.name);
        Self { ledger: ledger::summary(fleet).unwrap_or_default(), seen, digest: seen::digest(cluster_file) }
    }

    pub fn current(&self) -> Option<&Rollout> {
        self.ledger.current()
    }

    pub fn warning(&self) -> Option<String> {
        let current = describe(self.current()?);
        Some(match self.seen.staleness(&self.ledger, self.digest.as_deref())? {
            Staleness::Superseded(earlier) => format!(
                "this is the cluster file of generation {}, so applying it undoes {current}",
                earlier.generation?
            ),
            Staleness::Unseen => format!(
                "this directory has not seen {current}. If the cluster file lacks that change, applying the file undoes it"
            ),
            Staleness::UnseenSecrets => format!(
                "this directory has not seen {current}, which had the same cluster file. If the secrets file lacks that change, applying the file undoes it"
            ),
        })
    }

    pub fn origin(&self, diff: &Diff) -> Origin {
        let keys = BTreeSet::from_iter(diff.changes().map(|it| it.key.clone()));
        Origin {
            changes: keys.into_iter().take(MAX_LISTED_CHANGES).collect(),
            file: self.digest.clone(),
            ..ledger::origin()
        }
    }

    /// Records that the cluster matches the file. `rollout` is the last one that this command has run.
    pub fn record_seen(self, fleet: &Fleet, rollout: Option<&str>) {
        let Some(id) = rollout else { return self.seen.record(&self.ledger) };
        // A colleague may already have applied the next generation.
        if let Some(ledger) = ledger::summary(fleet).filter(|it| it.current().is_some_and(|it| it.id == id)) {
            self.seen.record(&ledger);
        }
    }
}
