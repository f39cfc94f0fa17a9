//! Records which applied configuration a cluster directory has seen, to recognize a cluster file that may be outdated.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::ClusterDirectory;
use crate::console;
use crate::project::files;
use model::config::{FirstVersion, VersionedSet};
use model::ledger::history::{Kind, Outcome};
use model::ledger::summary::{Rollout, Summary};
use model::role::types::ClusterName;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Seen {
    version: FirstVersion,
    /// The ID of the generation that the cluster had when it last matched this directory's cluster file.
    generation: Option<String>,
    /// The IDs of other rollouts that this directory has started or seen.
    #[serde(default, skip_serializing_if = "VersionedSet::is_empty")]
    rollouts: VersionedSet,
    /// The names of the retired and the destroyed keys. A seed is not their last copy, and may be overwritten.
    pub retired: BTreeSet<String>,
    #[serde(skip)]
    path: PathBuf,
}

impl Seen {
    /// A missing or damaged record counts as empty, like that of a new checkout.
    pub fn read(directory: &ClusterDirectory, cluster: &ClusterName) -> Self {
        let path = directory.seen(cluster);
        let stored =
            host::input_file::read_text(&path).ok().and_then(|text| serde_json::from_str(&text).ok());
        Self { path, ..stored.unwrap_or_default() }
    }

    /// Whether the directory has neither changed nor matched the cluster.
    pub fn is_empty(&self) -> bool {
        self.generation.is_none() && self.rollouts.is_empty()
    }

    pub fn includes(&self, rollout: &Rollout, ledger: &Summary) -> bool {
        let matched = ledger.history.iter().find(|it| self.generation.as_ref() == Some(&it.id));
        self.rollouts.items.contains(&rollout.id) || matched.is_some_and(|it| it.includes(rollout))
    }

    /// Whether the cluster file with this digest may be outdated. Any directory may have applied an imported generation.
    pub fn is_outdated(&self, ledger: &Summary, digest: Option<&str>) -> bool {
        let is_from_file = |it: &Rollout| digest.is_some() && it.origin.file.as_deref() == digest;
        let is_superseded = ledger.history.iter().any(|it| it.generation.is_some() && is_from_file(it));
        ledger.current().is_some_and(|current| {
            current.kind != Kind::Imported
                && !is_from_file(current)
                && (is_superseded || !self.includes(current, ledger))
        })
    }

    /// Records that this directory's files have the finished changes in `ledger`, or replace them.
    pub fn record(mut self, ledger: &Summary) {
        self.generation = ledger.current().map(|it| it.id.clone());
        let kept = ledger.history.iter().filter(|it| {
            it.generation.is_none()
                && (self.rollouts.items.contains(&it.id)
                    || (it.kind, it.outcome) == (Kind::Direct, Outcome::Done))
        });
        self.rollouts = kept.map(|it| it.id.clone()).collect();
        self.record_retired(ledger.retired.union(&ledger.destroyed));
    }

    /// Records a rollout before it starts, because it continues if the command is interrupted.
    pub fn record_own(mut self, rollout: &str) {
        self.rollouts.items.insert(rollout.into());
        self.write();
    }

    pub fn record_retired<'n>(mut self, keys: impl IntoIterator<Item = &'n String>) {
        self.retired.extend(keys.into_iter().cloned());
        if !self.is_empty() || !self.retired.is_empty() {
            self.write();
        }
    }

    /// The directory may be read-only, so a failure is only a warning.
    fn write(&self) {
        if let Err(error) = files::write_record(&self.path, self) {
            console::warn(format!("cannot record what this directory has seen: {error}"));
        }
    }
}
