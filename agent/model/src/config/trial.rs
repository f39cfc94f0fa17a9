//! The state of a trial: a configuration change that a node reverts unless the change is confirmed.

use serde::{Deserialize, Serialize};

use super::FirstVersion;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    pub version: FirstVersion,
    pub revision: String,
    /// The attempt of the rollout that requested the trial.
    pub attempt: u32,
    /// How long the node may take to pass its health checks.
    pub timeout_secs: u64,
    pub phase: Phase,
    /// What the trial is waiting for, or why it failed.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Nothing has been changed yet.
    Requested,
    /// The previous files are saved, and the node is changing its files or checking its health.
    Activating,
    /// The next boot is part of the change. A boot in any other open phase reverts the change.
    Rebooting,
    Booted,
    /// The node is healthy, and waits for the confirmation.
    Healthy,
    Reverting,
    /// The node has booted with its previous files, and must still enable its previous units.
    Restored,
    Committed,
    /// The node has its previous configuration.
    Failed,
}

impl Trial {
    pub fn new(revision: &str, attempt: u32, timeout_secs: u64) -> Self {
        let (revision, message) = (revision.to_owned(), String::new());
        Self { version: FirstVersion, revision, attempt, timeout_secs, phase: Phase::Requested, message }
    }

    pub fn is_open(&self) -> bool {
        !matches!(self.phase, Phase::Committed | Phase::Failed)
    }
}

/// The message of a trial that a boot has ended.
pub const INTERRUPTED: &str = "the node rebooted or lost power before the change was confirmed";
