//! Records which applied configuration a cluster directory has seen, to recognize a cluster file that may be outdated.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::ClusterDirectory;
use crate::console;
use crate::project::files;
use model::config::FirstVersion;
use model::digest::sha256;
use model::ledger::history::Kind;
use model::ledger::summary::{Rollout, Summary};
use model::role::types::ClusterName;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Seen {
    version: FirstVersion,
    /// The ID of the generation that the cluster had when it last matched this directory's cluster file.
    generation: Option<String>,
    /// The names of the retired and the destroyed keys. A seed is not their last copy, and may be overwritten.
    pub retired: BTreeSet<String>,
    #[serde(skip)]
    path: PathBuf,
}

/// Why a cluster file may lack changes that the cluster has.
pub enum Staleness<'s> {
    /// The file is the one from which this earlier generation was applied.
    Superseded(&'s Rollout),
    Unseen,
    /// The cluster file is current, but the secrets file may not be.
    UnseenSecrets,
}

/// Returns the SHA-256 of a cluster file. A pipe cannot be read twice, and has none.
pub fn digest(cluster_file: &Path) -> Option<String> {
    cluster_file
        .is_file()
        .then(|| host::input_file::read_text(cluster_file).ok())
        .flatten()
        .map(|text| sha256(&text))
}

impl Seen {
    /// A missing or damaged record counts as empty, which only causes a warning.
    pub fn read(directory: &ClusterDirectory, cluster: &ClusterName) -> Self {
        let path = directory.seen(cluster);
        let stored =
            host::input_file::read_text(&path).ok().and_then(|text| serde_json::from_str(&text).ok());
        Self { path, ..stored.unwrap_or_default() }
    }

    /// `digest` identifies the cluster file.
    pub fn staleness<'s>(&self, ledger: &'s Summary, digest: Option<&str>) -> Option<Staleness<'s>> {
        let current = ledger.current()?;
        let is_from_file = |it: &&Rollout| digest.is_some() && it.origin.file.as_deref() == digest;
        let is_unseen = self.generation.as_ref() != Some(&current.id);
        if is_from_file(&current) {
            return is_unseen.then_some(Staleness::UnseenSecrets);
        }
        let earlier = ledger.history.iter().filter(|it| it.generation.is_some()).rfind(is_from_file);
        earlier.map(Staleness::Superseded).or(is_unseen.then_some(Staleness::Unseen))
    }

    /// Whether the cluster file is known to be outdated. Any directory may have applied an imported generation.
    pub fn is_outdated(&self, ledger: &Summary, digest: Option<&str>) -> bool {
        matches!(self.staleness(ledger, digest), Some(Staleness::Superseded(_) | Staleness::Unseen))
            && ledger.current().is_some_and(|it| it.kind != Kind::Imported)
    }

    /// Records that the cluster matches this directory's cluster file.
    pub fn record(mut self, ledger: &Summary) {
        self.generation = ledger.current().map(|it| it.id.clone());
        self.record_retired(ledger.retired.union(&ledger.destroyed));
    }

    /// The directory may be read-only, so a failure is only a warning.
    pub fn record_retired<'n>(mut self, keys: impl IntoIterator<Item = &'n String>) {
        self.retired.extend(keys.into_iter().cloned());
        if self.generation.is_none() && self.retired.is_empty() {
            return;
        }
        if let Err(error) = files::write_record(&self.path, &self) {
            console::warn(format!("cannot record what this directory has seen: {error}"));
        }
    }
}
