//! Relates the secrets file to the ledger's [`KeyRecord`], which owns the cluster's identity and a rotation's phase.

use std::collections::BTreeSet;

use time::OffsetDateTime;

use super::Secrets;
use super::rotation::node_api_fingerprint;
use model::config::key_change::Conflict;
use model::identity::Part;
use model::ledger::key_record::{KeyRecord, KeySet, KeyState};
use model::pki::PkiError;

impl Secrets {
    /// Returns the keys that a control plane node gets from this file.
    pub fn key_set(&self) -> KeySet {
        let identity = self.identity();
        let node_api = self.node_api.as_ref().and_then(|it| node_api_fingerprint(&it.key));
        let signers = Part::ALL.into_iter().filter_map(|part| identity.get(part).map(str::to_owned));
        let signers = BTreeSet::from_iter(signers.chain(node_api));
        KeySet { trusted: &signers | &(&self.other_fingerprints() - &self.dropped_fingerprints()), signers }
    }

    pub fn key_state(&self) -> KeyState {
        let rotation = self.rotation.as_ref().filter(|_| !self.is_renewal());
        KeyState {
            keys: self.key_set(),
            phase: rotation.map(|it| it.phase),
            reverted: rotation.is_some_and(|it| it.is_reverted),
        }
    }

    /// Returns `record` with this file's keys and phase as its current generation.
    pub fn propose(&self, record: &KeyRecord, force: bool) -> Result<KeyRecord, Conflict> {
        record.propose(self.key_state(), &self.dropped_fingerprints(), force)
    }

    /// Moves a copy that was made during a rotation to the phase that `record` has, and adds the dropped keys.
    pub fn following(self, record: &KeyRecord, now: OffsetDateTime) -> Result<Self, PkiError> {
        let mut secrets = self.in_recorded_phase(record, now)?.unwrap_or(self);
        let own = &secrets.key_set().trusted | &secrets.other_fingerprints();
        secrets.retired.fingerprints.extend(&record.dropped - &own);
        Ok(secrets)
    }

    /// Searches the states that this file's rotation can still reach, forwards or by a reversal.
    fn in_recorded_phase(&self, record: &KeyRecord, now: OffsetDateTime) -> Result<Option<Self>, PkiError> {
        let Some(current) = record.current().filter(|_| !self.is_renewal()) else { return Ok(None) };
        // A reversal ends with the keys from before the rotation, but it has dropped the new ones.
        let known = &record.dropped | &self.retired.fingerprints;
        let mut pending = vec![self.clone()];
        while let Some(state) = pending.pop() {
            if state.key_state() == *current && state.dropped_fingerprints().is_subset(&known) {
                return Ok(Some(state));
            }
            if state.can_revert() {
                pending.push(state.clone().reverted(now)?);
            }
            if state.rotation.is_some() {
                pending.push(state.advanced(now)?);
            }
        }
        Ok(None)
    }
}
