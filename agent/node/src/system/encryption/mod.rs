//! Tracks which keys the API servers use to encrypt Secrets, and rewrites the Secrets after a key change.

mod rewrite;

use std::collections::BTreeSet;

use serde_json::Value;

use super::api::{api_error, retry_api};
use super::files;
use host::api::admin_client::AdminClient;
use host::api::setup_record::{self, ENCRYPTION_KEY, ENCRYPTION_KEYS, Record};
use host::error::StepError;
use host::{Host, read_text};
use model::paths::{API_SERVER_MANIFEST, ENCRYPTION_CONFIG};
use model::role::NodeSpec;
use model::role::encryption::{Encryption, FLAG};
use model::text::yaml;

pub use rewrite::rewrite;

/// Returns the keys that the API server of this joined node uses, or `None` if it uses a file that the operator has
/// provided. The role file's keys, `configured`, may come from a newer seed, and only stand in for a damaged file.
pub fn in_use(host: &dyn Host, configured: &Encryption) -> Result<Option<Encryption>, StepError> {
    let manifest = read_text(host, API_SERVER_MANIFEST)?.unwrap_or_default();
    Ok(match manifest.split_once(&format!("--{FLAG}=")) {
        Some((_, path)) if !path.starts_with(ENCRYPTION_CONFIG) => None,
        None if manifest.contains("--etcd-servers=") => Some(Encryption::default()),
        _ => Some(stored(host)?.unwrap_or_else(|| configured.clone())),
    })
}

/// Returns `None` if the file is missing or damaged.
pub fn stored(host: &dyn Host) -> Result<Option<Encryption>, StepError> {
    Ok(read_text(host, ENCRYPTION_CONFIG)?.and_then(|text| Encryption::parse(&text)))
}

/// Returns the keys that an API server needs according to the cluster's `record`, out of the `available` ones.
pub fn of_cluster(record: &Record, available: &Encryption) -> Result<Encryption, StepError> {
    let write_key = record.get(ENCRYPTION_KEY);
    // An earlier release has recorded only the key for new writes.
    let names = setup_record::list(record, ENCRYPTION_KEYS).unwrap_or_else(|| available.names());
    let missing =
        BTreeSet::from_iter(names.iter().chain(write_key).filter(|name| !available.has(name)).cloned());
    let selected = available.select(&names, write_key.map(String::as_str)).filter(|_| missing.is_empty());
    selected.ok_or_else(|| {
        StepError::permanent(
            format!(
                "the seed lacks {}, with which the cluster encrypts its Secrets, and no control plane node has provided it",
                Vec::from_iter(missing).join(", ")
            ),
            "run `kindling secrets fetch` and `kindling render --node NODE`, and boot the node with the new seed",
        )
    })
}

/// Gives a joining API server the cluster's keys. Its seed may lack one, or have a newer one that the others cannot read.
pub fn adopt_cluster_key(client: &AdminClient<'_>, available: &Encryption) -> Result<(), StepError> {
    let record = retry_api(client.host(), || setup_record::read(client).map_err(api_error))?;
    files::write_all(client.host(), of_cluster(&record, available)?.file().as_slice())
}

/// Records the keys of this node's API server as those that every API server must have.
pub fn record_keys(client: &AdminClient<'_>, configured: &Encryption) -> Result<(), StepError> {
    let names = in_use(client.host(), configured)?.unwrap_or_default().names();
    setup_record::set(client, ENCRYPTION_KEYS, Some(names.join(","))).map_err(api_error)
}

/// Reads the EncryptionConfiguration that the API server's flag specifies, whoever has provided that file.
pub fn config_of(host: &dyn Host, spec: &NodeSpec) -> Result<Option<Value>, StepError> {
    let Some(path) = spec.control_plane().and_then(|role| role.arguments.api_server_args.get(FLAG)) else {
        return Ok(None);
    };
    Ok(read_text(host, path)?.and_then(|text| yaml::read(&text).ok()))
}
