//! Records the phases of a rotation in the ledger.

use super::Rotator;
use crate::client::kubernetes::refused;
use crate::client::ledger::{self, Owner};
use crate::project::secrets::Secrets;
use host::api::setup_record;
use model::error::{CliError, Exit};
use model::ledger::Ledger;

impl Rotator<'_> {
    /// Makes the keys and the phase of `next` the ledger's current generation, and returns the ledger. The nodes must
    /// accept the credentials of `secrets`.
    pub(super) fn record(&self, secrets: &Secrets, next: &Secrets) -> Result<Ledger, CliError> {
        // A renewal changes no key, and must work while the cluster is down.
        if secrets.is_renewal() {
            return Ok(Ledger::default());
        }
        let session = self.session(secrets)?;
        // A rollout that is still running may need a key that this generation drops.
        if let Some(id) = self.running(secrets)? {
            session.watch_to_the_end(Some(&id))?;
        }
        let owner = Owner::new(self.cluster, secrets)?;
        let identity = next
            .propose(&owner.read()?.identity, self.force)
            .map_err(|conflict| ledger::outdated(self.file.path(), conflict, Exit::Failed))?;
        let ledger = owner.exchange(&Ledger { identity, ..Ledger::default() })?;
        if ledger.identity.current() != Some(&next.key_state()) {
            return Err(CliError::new(
                Exit::Failed,
                "another operator has changed the cluster's keys at the same time",
                "run `kindling rollout history` to see who that was, and continue with that operator's secrets file",
            ));
        }
        setup_record::set_identity(&session.kube, &ledger.identity).map_err(refused)?;
        Ok(ledger)
    }
}
