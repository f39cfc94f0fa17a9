//! The ledger's record of the cluster's identity: which keys sign, are trusted or have been dropped, by fingerprint.
//!
//! Each phase of a rotation is a generation of this record. The secrets file supplies the keys, and proposes the next
//! generation. The highest generation wins, and the set of dropped keys only grows.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::config::FirstVersion;
use crate::config::key_change::Conflict;

/// The phase of a rotation that is in progress. It is recorded before any node changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// The nodes learn to trust both keys, or receive the renewed certificates.
    Trust,
    /// The pods restart, so that they trust both cluster CAs.
    Restart,
    Sign,
    Drop,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

/// The three CAs, the service account key and the node API's CA of a control plane node.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeySet {
    pub signers: BTreeSet<String>,
    /// Includes the signers.
    pub trusted: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyState {
    pub keys: KeySet,
    /// `None` between rotations, and while certificates are renewed for the same keys.
    pub phase: Option<Phase>,
    pub reverted: bool,
}

/// Two generations have the same number only if two operators have proposed them at the same time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct KeyGeneration {
    number: u64,
    state: KeyState,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    version: FirstVersion,
    /// `None` until the first rotation.
    generation: Option<KeyGeneration>,
    pub dropped: BTreeSet<String>,
}

impl KeyRecord {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn merge(&mut self, other: Self) {
        self.generation = self.generation.take().max(other.generation);
        self.dropped.extend(other.dropped);
    }

    /// Returns the state that every control plane node must have. Release 0.4.0 drops keys without a generation, which
    /// makes the recorded one obsolete.
    pub fn current(&self) -> Option<&KeyState> {
        self.generation.as_ref().map(|it| &it.state).filter(|it| it.keys.trusted.is_disjoint(&self.dropped))
    }

    /// Checks that a seed or a node with these keys can work in the cluster. It may also trust the keys of a rotation
    /// that is about to be recorded.
    pub fn check(&self, keys: &KeySet) -> Result<(), Conflict> {
        match self.current().map(|it| &it.keys) {
            _ if !keys.trusted.is_disjoint(&self.dropped) => Err(Conflict::Retired),
            Some(current) if !current.signers.is_subset(&keys.trusted) => Err(Conflict::UnknownSigner),
            Some(current) if current.signers != keys.signers => Err(Conflict::OtherPhase),
            Some(current) if !current.trusted.is_subset(&keys.trusted) => Err(Conflict::UnknownTrusted),
            _ => Ok(()),
        }
    }

    /// Returns the record with `state` as its current generation. `dropped` are the keys that the proposer has dropped.
    ///
    /// With `force`, the trusted keys that the proposer lacks are dropped too, which replaces another operator's rotation.
    pub fn propose(
        &self,
        state: KeyState,
        dropped: &BTreeSet<String>,
        force: bool,
    ) -> Result<Self, Conflict> {
        let (wanted, mut next) = (&state.keys, self.clone());
        if !wanted.trusted.is_disjoint(&self.dropped) {
            return Err(Conflict::Retired);
        }
        next.dropped.extend(dropped - &wanted.trusted);
        if let Some(current) = self.current() {
            let known = &wanted.trusted | dropped;
            // Between rotations, release 0.4.0 may have reached any phase without recording it.
            let kept = if current.phase.is_some() { &wanted.trusted } else { &known };
            let position = |it: &KeyState| (it.phase.is_none(), it.reverted, it.phase);
            if !current.keys.signers.is_subset(kept) {
                return Err(Conflict::UnknownSigner);
            } else if !force && !current.keys.trusted.is_subset(&known) {
                return Err(Conflict::UnknownTrusted);
            } else if current.keys.trusted == wanted.trusted && position(&state) < position(current) {
                return Err(Conflict::OtherPhase);
            }
            next.dropped.extend(&current.keys.trusted - &wanted.trusted);
        }
        if self.current() != Some(&state) {
            let number = self.generation.as_ref().map_or(0, |it| it.number) + 1;
            next.generation = Some(KeyGeneration { number, state });
        }
        Ok(next)
    }
}
