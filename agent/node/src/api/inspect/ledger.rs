//! Summarizes this node's ledger, without keys and settings.

use crate::system::encryption;
use crate::system::ledger::{identity, store};
use crate::system::snapshots::contents::keyring;
use host::Host;
use host::error::StepError;
use model::ledger::summary::{KeyUse, Summary};
use model::role::NodeSpec;

/// The summary is empty unless this is a control plane node.
pub fn summary(host: &dyn Host, spec: &NodeSpec) -> Result<Summary, StepError> {
    let Some(role) = spec.control_plane() else { return Ok(Summary::default()) };
    let in_use = encryption::in_use(host, &role.setup.encryption)?.unwrap_or_default();
    let keys = KeyUse {
        write_key: in_use.write_key(),
        keys: in_use.names().into_iter().collect(),
        restorable: keyring(host, spec)?.names(),
    };
    Ok(Summary { node_keys: Some(identity::own_keys(host)?), ..store::load(host)?.ledger.summary(keys) })
}
