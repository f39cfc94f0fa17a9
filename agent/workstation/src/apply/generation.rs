//! Keeps an apply from undoing a change that its directory has not seen, and records who has applied the new one.

use std::collections::BTreeSet;
use std::path::Path;

use super::reversal::{self, MAX_LISTED_CHANGES};
use crate::client::diff::Diff;
use crate::client::ledger::{self, describe};
use crate::client::node_api::Fleet;
use crate::client::rollout::refusal::{Reason, Refusal};
use crate::project::directory::seen::Seen;
use crate::project::directory::{ClusterDirectory, versions};
use model::config::change::Change;
use model::ledger::history::{Kind, Origin, Outcome};
use model::ledger::summary::{Rollout, Summary};
use model::text::hidden::shown;
use model::text::output::short_list;

/// The applied configuration, as this directory relates to it.
pub struct Generation<'a> {
    fleet: &'a Fleet,
    cluster_file: &'a Path,
    /// `None` if no control plane node has responded.
    ledger: Option<Summary>,
    digest: Option<String>,
}

impl<'a> Generation<'a> {
    pub fn read(fleet: &'a Fleet, cluster_file: &'a Path) -> Self {
        let ledger = ledger::combine(&ledger::summaries(fleet));
        Self { fleet, cluster_file, ledger, digest: versions::current(cluster_file) }
    }

    fn seen(&self) -> Seen {
        Seen::read(&ClusterDirectory::of(self.cluster_file), &self.fleet.cluster.name)
    }

    pub fn current(&self) -> Option<&Rollout> {
        self.ledger.as_ref()?.current()
    }

    /// Returns a refusal if there is no history to check the files against.
    pub fn unreadable(&self) -> Option<Refusal> {
        self.ledger.is_none().then(|| {
            Refusal::new(
                Reason::OutdatedFiles,
                "cannot check whether these files undo a colleague's change: no control plane node has provided its history",
                "run `kindling rollout history` for the cause. To repair a node, run `kindling apply --direct NODE`",
            )
        })
    }

    /// Returns a refusal for each unseen rollout that `diff` conflicts with, unless `replaced` is the current generation.
    pub fn refusals(&self, diff: &Diff, replaced: Option<u64>) -> Vec<Refusal> {
        let Some(ledger) = self.ledger.as_ref().filter(|it| replaced != Some(it.generation)) else {
            return Vec::new();
        };
        // Only a conflict is worth the search through git.
        if self.conflicts(ledger, diff, Vec::new()).is_empty() {
            return Vec::new();
        }
        let refusal = |(rollout, keys): (&Rollout, Vec<String>)| {
            Refusal::new(
                Reason::OutdatedFiles,
                format!(
                    "this directory has not seen {}, and would undo its change of {}",
                    describe(rollout),
                    shown(&short_list(&keys))
                ),
                format!(
                    "get the current cluster file and secrets file, for example with `git pull`; a shallow clone also needs `git fetch --unshallow`. To replace that change deliberately, add --replace-generation {}",
                    ledger.generation
                ),
            )
        };
        self.conflicts(ledger, diff, versions::committed(self.cluster_file))
            .into_iter()
            .map(refusal)
            .collect()
    }

    /// Lists the unseen rollouts that `diff` conflicts with, and the keys. `versions` are the files' earlier digests.
    fn conflicts<'l>(
        &self,
        ledger: &'l Summary,
        diff: &Diff,
        mut versions: Vec<String>,
    ) -> Vec<(&'l Rollout, Vec<String>)> {
        versions.extend(self.digest.clone());
        let (seen, ancestor) = (self.seen(), newest_ancestor(ledger, &versions));
        // A new checkout has seen nothing, and must still be able to change a key again.
        let conflicts = if seen.is_empty() { reversal::reverts } else { reversal::overwrites };
        let unseen = ledger.history.iter().filter(|it| is_in_effect(it) && !seen.includes(it, ledger));
        let keys_of = |rollout: &Rollout| {
            let is_in_files = ancestor.is_some_and(|it| it.includes(rollout))
                || (rollout.generation.is_none()
                    && rollout.origin.file.as_ref().is_some_and(|it| versions.contains(it)));
            // The digest does not cover the secrets file. An unfinished rollout must still be repeatable.
            let is_known =
                |it: &Change| is_in_files && !(self.is_secret(&it.key) && rollout.outcome == Outcome::Done);
            let changes = diff.changes().filter(|it| !is_known(it) && conflicts(it, &rollout.origin));
            Vec::from_iter(BTreeSet::from_iter(changes.map(|it| it.key.clone())))
        };
        unseen.map(|it| (it, keys_of(it))).filter(|(_, keys)| !keys.is_empty()).collect()
    }

    fn is_secret(&self, key: &str) -> bool {
        let mut files = self.fleet.cluster.setup.files.iter();
        key.ends_with("password")
            || key.ends_with("secret_key")
            || files.any(|it| it.secret && key.strip_prefix("files.") == Some(it.name.as_str()))
    }

    /// Records in the directory that it starts `rollout`, and returns the entry for the cluster's history.
    pub fn start(&self, rollout: &str, diff: &Diff) -> Origin {
        self.seen().record_own(rollout);
        let keys = BTreeSet::from_iter(diff.changes().map(|it| it.key.clone()));
        Origin {
            changes: keys.into_iter().take(MAX_LISTED_CHANGES).collect(),
            file: self.digest.clone(),
            reversals: reversal::reversals(diff.changes()),
            ..ledger::origin()
        }
    }

    /// Records that the files have the cluster's changes, or replace them. All nodes must have been compared.
    pub fn record_seen(&self) {
        self.ledger.iter().for_each(|it| self.seen().record(it));
    }

    /// Records the result of this command's last rollout, unless a colleague has already applied the next generation.
    pub fn record_finished(&self, rollout: &str) {
        let Some(ledger) = ledger::summary(self.fleet) else { return };
        if ledger.current().is_some_and(|it| it.id == rollout) {
            self.seen().record(&ledger);
        }
    }
}

/// Whether nodes may have settings from `rollout` that their operator still wants.
fn is_in_effect(rollout: &Rollout) -> bool {
    match rollout.kind {
        Kind::Apply => rollout.outcome != Outcome::Aborted,
        Kind::Direct => rollout.outcome == Outcome::Done,
        _ => false,
    }
}

/// Returns the newest generation that was applied from one of `versions`. Both must be in the same order: if a
/// generation has reverted to an earlier version, a checkout from before that revert has not seen it.
fn newest_ancestor<'l>(ledger: &'l Summary, mut versions: &[String]) -> Option<&'l Rollout> {
    let mut generations = Vec::from_iter(ledger.history.iter().filter(|it| it.generation.is_some()));
    generations.sort_by_key(|it| it.generation);
    let mut newest = None;
    for generation in generations {
        if let Some(index) = versions.iter().position(|it| Some(it) == generation.origin.file.as_ref()) {
            (newest, versions) = (Some(generation), &versions[index..]);
        }
    }
    newest
}
