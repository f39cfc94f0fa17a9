//! The revoked credentials that this node knows of. Unlike the ledger, nodes of every role keep them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::system::config::{read_json, write_json};
use host::error::StepError;
use host::{Host, read_text};
use model::config::FirstVersion;
use model::node_api::Id;
use model::node_api::config::Config;
use model::paths::{NODE_API_FILE, NODE_API_STATE, REVOKED};
use model::text::input::Source;

/// The content of [`REVOKED`].
#[derive(Default, Serialize, Deserialize)]
struct Learned {
    version: FirstVersion,
    ids: BTreeSet<Id>,
}

/// Returns the settings with which the node API runs, or `None` if the cluster has no node API.
pub fn api_settings(host: &dyn Host) -> Result<Option<Config>, StepError> {
    for path in [NODE_API_STATE, NODE_API_FILE] {
        if let Some(text) = read_text(host, path)? {
            // The node API reports an invalid file itself.
            return Ok(Config::parse(Source::new(path, text)).ok());
        }
    }
    Ok(None)
}

/// Returns the revocations that this node has learned from the cluster.
pub fn learned(host: &dyn Host) -> Result<BTreeSet<Id>, StepError> {
    Ok(read_json::<Learned>(host, REVOKED)?.unwrap_or_default().ids)
}

/// Like [`learned`], but includes the revocations from the seed and from `kindling operator revoke`.
pub fn all(host: &dyn Host) -> Result<BTreeSet<Id>, StepError> {
    Ok(learned(host)?.into_iter().chain(api_settings(host)?.into_iter().flat_map(|it| it.revoked)).collect())
}

pub fn add(host: &dyn Host, ids: &BTreeSet<Id>) -> Result<(), StepError> {
    let known = learned(host)?;
    if ids.is_subset(&known) {
        return Ok(());
    }
    write_json(host, REVOKED, &Learned { version: FirstVersion, ids: &known | ids })
}
