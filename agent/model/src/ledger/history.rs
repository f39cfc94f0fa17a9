//! The past rollouts of a cluster. `kindling rollout history` shows them, and a restore replays their changes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::config::VersionedSet;
use crate::config::change::NodeEdit;
use crate::upgrade::{FollowUp, Plan, State, Work};

/// The oldest entries are dropped beyond either limit, so that a ledger always fits into one request.
pub const MAX_ENTRIES: usize = 256;
const MAX_BYTES: usize = 512 << 10;

/// The entries by rollout ID.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct History(BTreeMap<String, Entry>);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    pub outcome: Outcome,
    /// The generation that this rollout has confirmed.
    pub generation: Option<u64>,
    pub details: Details,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Details {
    pub kind: Kind,
    pub origin: Origin,
    /// The changes to Node objects, by node name.
    pub edits: BTreeMap<String, NodeEdit>,
    pub follow_up: FollowUp,
}

/// Who started a rollout, when, and for what.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// `USER@HOST` of the workstation. `None` if an earlier release started the rollout.
    pub author: Option<String>,
    /// In seconds since the epoch.
    pub time: u64,
    /// The keys that a configuration change changes, or the target image of an upgrade. Never a value.
    pub changes: Vec<String>,
    /// The SHA-256 of the cluster file and its `source` files.
    pub file: Option<String>,
    /// Short digests of the changes that would undo this one. Optional: an agent may drop the field.
    #[serde(default, skip_serializing_if = "VersionedSet::is_empty")]
    pub reversals: VersionedSet,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    #[default]
    Apply,
    /// `kindling apply --direct`.
    Direct,
    /// A change that an agent without a ledger has applied.
    Imported,
    Upgrade,
    Rollback,
    Reboot,
    /// One phase of `kindling secrets rotate-identity`.
    Rotation,
}

/// The variants are ordered, and a merge keeps the later one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Started,
    Stopped,
    Aborted,
    Done,
}

impl From<State> for Outcome {
    fn from(state: State) -> Self {
        match state {
            State::Running | State::Paused => Self::Started,
            State::Stopped => Self::Stopped,
            State::Aborting | State::Aborted => Self::Aborted,
            State::Done => Self::Done,
        }
    }
}

impl Entry {
    pub fn new(kind: Kind, origin: Origin, outcome: Outcome) -> Self {
        Self { outcome, generation: None, details: Details { kind, origin, ..Details::default() } }
    }

    pub fn of_rollout(plan: &Plan, mut origin: Origin, state: State) -> Self {
        let (kind, extent) = match plan.work {
            Work::Upgrade(_) => (Kind::Upgrade, ""),
            Work::Rollback(_) => (Kind::Rollback, ""),
            Work::Stage(_) => (Kind::Upgrade, " (staged only)"),
            Work::Apply(_) if plan.rotation().is_some() => (Kind::Rotation, ""),
            Work::Apply(_) => (Kind::Apply, ""),
            Work::Reboot(_) => (Kind::Reboot, ""),
        };
        let outcome = state.into();
        if let Some(image) = plan.image() {
            origin.changes = vec![format!("image {image}{extent}")];
        }
        let edited = plan.targets().iter().filter(|(_, target)| !target.edit.is_empty());
        let edits = edited.map(|(name, target)| (name.clone(), target.edit.clone())).collect();
        let follow_up = plan.apply().and_then(|it| it.follow_up.clone()).unwrap_or_default();
        Self { outcome, generation: None, details: Details { kind, origin, edits, follow_up } }
    }
}

impl Details {
    /// A node records a rollout with few details before it changes. The fuller record replaces that one. An imported
    /// generation keeps its kind.
    fn rank(&self) -> (bool, bool, usize, String) {
        let text = serde_json::json!(self).to_string();
        (self.kind == Kind::Imported, self.origin.author.is_some(), text.len(), text)
    }
}

impl History {
    pub fn get(&self, id: &str) -> Option<&Entry> {
        self.0.get(id)
    }

    pub(super) fn get_mut(&mut self, id: &str) -> Option<&mut Entry> {
        self.0.get_mut(id)
    }

    /// Records the outcome of a rollout that is already in the history.
    pub fn set_outcome(&mut self, id: &str, state: State) {
        if let Some(entry) = self.get_mut(id) {
            entry.outcome = entry.outcome.max(state.into());
        }
    }

    pub fn add(&mut self, id: &str, entry: Entry) {
        self.merge(Self([(id.to_owned(), entry)].into()));
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (id, entry) in other.0 {
            let known = self.0.entry(id).or_insert_with(|| entry.clone());
            known.outcome = known.outcome.max(entry.outcome);
            known.generation = known.generation.max(entry.generation);
            if entry.details != known.details && entry.details.rank() > known.details.rank() {
                known.details = entry.details;
            }
        }
        // The newest generation always stays, whatever the clock of its workstation showed.
        let mut newest = self.oldest_first();
        let highest = self.0.values().filter_map(|entry| entry.generation).max();
        newest.sort_by_key(|(_, entry)| highest.is_some() && entry.generation == highest);
        let mut bytes = 0;
        let expired = newest.into_iter().rev().enumerate().filter_map(|(index, (id, entry))| {
            bytes += serde_json::json!(entry).to_string().len();
            (index >= MAX_ENTRIES || (index > 1 && bytes > MAX_BYTES)).then(|| id.to_owned())
        });
        for id in Vec::from_iter(expired) {
            self.0.remove(&id);
        }
    }

    pub fn oldest_first(&self) -> Vec<(&str, &Entry)> {
        let mut entries = Vec::from_iter(self.0.iter().map(|(id, entry)| (id.as_str(), entry)));
        entries.sort_by_key(|(_, entry)| (entry.details.origin.time, entry.generation));
        entries
    }

    /// Returns the generations that followed the rollout `id`, in order, or all generations if `id` is `None`. Returns
    /// `None` if `id` is not a generation in this history.
    pub fn generations_after(&self, id: Option<&str>) -> Option<Vec<(&str, &Entry)>> {
        let number = id.map_or(Some(0), |id| self.get(id)?.generation)?;
        let mut later = self.oldest_first();
        later.retain(|(_, entry)| entry.generation > Some(number));
        later.sort_by_key(|(_, entry)| entry.generation);
        Some(later)
    }
}
