//! Combines this control plane node's role file with the applied configuration in the ledger.

use super::store::Stored;
use crate::system::config::applied::Applied;
use crate::system::config::{current_role, rejected};
use host::Host;
use host::error::StepError;
use model::ledger::Ledger;
use model::ledger::history::Kind;
use model::role::RoleFile;

/// Returns this node's role file with the cluster-wide settings of the highest confirmed generation. The node's own
/// settings differ from those after an aborted rollout, after a direct change, or if it has missed a rollout.
pub fn confirmed(host: &dyn Host, ledger: &Ledger) -> Result<RoleFile, StepError> {
    let own = current_role(host)?;
    let Some(applied) = &ledger.applied else { return Ok(own) };
    Ok(own.with_cluster_settings_of(&applied.role(&ledger.all_keys()).map_err(rejected)?))
}

/// Like [`confirmed`], but returns the node's own settings if a direct change has superseded that generation.
pub fn confirmed_or_direct(host: &dyn Host, stored: &Stored) -> Result<RoleFile, StepError> {
    let last =
        Applied::read(host)?.and_then(|it| Some(stored.ledger.history.get(&it.revision)?.details.kind));
    if last == Some(Kind::Direct) && stored.followed >= stored.ledger.number() {
        return current_role(host);
    }
    confirmed(host, &stored.ledger)
}
