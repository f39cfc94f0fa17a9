//! Records with each stored snapshot which keys its values need, and whether it is damaged.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::list::{DATA, KEYS};
use crate::system::config::{read_json, write_json};
use crate::system::encryption;
use crate::system::ledger::store;
use host::error::StepError;
use host::snapshot_contents::Keyring;
use host::{Host, read_text};
use model::config::FirstVersion;
use model::role::NodeSpec;
use model::role::encryption::Encryption;
use model::text::yaml;

/// The file in a snapshot directory that holds the result of the last check. It is not copied off the node.
const CHECK: &str = "check.json";

#[derive(Serialize, Deserialize)]
pub struct Check {
    version: FirstVersion,
    /// Each as `PROVIDER/KEY`.
    pub keys: BTreeSet<String>,
    pub damage: Option<String>,
}

/// Returns the keys in the ledger. A damaged ledger must not prevent a restore that needs none of them.
pub fn ledger_keys(host: &dyn Host) -> Encryption {
    store::load(host).inspect_err(|error| log::warn!("{error}")).unwrap_or_default().ledger.all_keys()
}

/// Returns the keys with which this node can restore a snapshot. An API server without encryption can use none.
pub fn keyring(host: &dyn Host, spec: &NodeSpec) -> Result<Keyring, StepError> {
    let mut keyring = Keyring::default();
    if let Some(config) = encryption::config_of(host, spec)? {
        keyring.add_config(&config);
        keyring.add_keys(&ledger_keys(host));
    }
    Ok(keyring)
}

/// Reads the whole snapshot in `directory`, and records the result.
pub fn record_check(host: &dyn Host, spec: &NodeSpec, directory: &Path) -> Result<(), StepError> {
    let (mut keyring, data) = (keyring(host, spec)?, directory.join(DATA));
    if let Some(config) = read_text(host, directory.join(KEYS))?.and_then(|text| yaml::read(&text).ok()) {
        keyring.add_config(&config);
    }
    let (keys, damage) = match host
        .has_valid_checksum(&data)
        .and_then(|is_valid| is_valid.then(|| keyring.check(host, &data)).transpose())
    {
        Ok(Some(contents)) => (contents.keys.clone(), contents.damage()),
        Ok(None) => (BTreeSet::new(), Some("its checksum is wrong".into())),
        Err(error) => (BTreeSet::new(), Some(format!("cannot read it: {error}"))),
    };
    write(host, directory, &Check { version: FirstVersion, keys, damage })
}

/// Records damage that another check has found.
pub fn record_damage(host: &dyn Host, directory: &Path, damage: String) -> Result<(), StepError> {
    let keys = last_check(host, directory).map(|it| it.keys).unwrap_or_default();
    write(host, directory, &Check { version: FirstVersion, keys, damage: Some(damage) })
}

fn write(host: &dyn Host, directory: &Path, check: &Check) -> Result<(), StepError> {
    write_json(host, &directory.join(CHECK).to_string_lossy(), check)
}

pub fn last_check(host: &dyn Host, directory: &Path) -> Option<Check> {
    read_json(host, &directory.join(CHECK).to_string_lossy()).ok().flatten()
}
