//! The ConfigMap `kube-system/kindling-setup`, which records what has been done for the whole cluster.
//!
//! It is stored in etcd, so after a restore it describes the restored data.

use std::collections::BTreeMap;

use super::objects::{ConfigMap, Metadata, Patch};
use super::paths::KUBE_SYSTEM;
use super::read::Reader;
use super::write::Writer;
use crate::kube::KubeError;
use model::ledger::key_record::KeyRecord;

const NAME: &str = "kindling-setup";
const VERSION: (&str, &str) = ("version", "1");

/// The name of the key with which all Secrets were last written. Every API server can read with that key.
pub const ENCRYPTION_KEY: &str = "encryption-key";
/// The names of the keys with which the API servers read, separated by commas. A key is listed before its first use.
pub const ENCRYPTION_KEYS: &str = "encryption-keys";
/// The ID of the applied configuration that the objects in etcd correspond to.
pub const GENERATION: &str = "generation";
/// Present while those objects are being updated. With the value [`REWRITE`], the Secrets must be rewritten too.
pub const PENDING: &str = "pending";
pub const REWRITE: &str = "rewrite";
/// Present while a key rotation is unfinished, which blocks upgrades and rollbacks.
pub const ROTATION: &str = "rotation";
/// A copy of the ledger's [`KeyRecord`] in JSON, for clients that cannot read the ledger. Absent until the first rotation.
pub const IDENTITY: &str = "identity";
/// Identifies the last change of the key that signs tokens, followed by ` at ` and the time from which all API servers used it.
pub const TOKEN_KEY: &str = "token-key";
/// Present from the first join of a control plane node to an adopted cluster until `kindling apply` has updated kubeadm's
/// ConfigMaps. An upgrade would otherwise restore the flags of the old nodes.
pub const ADOPTED: &str = "adopted";
/// The names of the add-ons that have been installed, separated by commas.
pub const ADDONS: &str = "addons";
/// The paths of kube-proxy's settings that the cluster file has changed from their defaults, separated by commas.
pub const KUBE_PROXY: &str = "kube-proxy";
/// Precedes the name of a node that `kindling render --node` has added since the last apply. The value is its address.
pub const NODE: &str = "node.";
/// Precedes the name of an applied manifest. The value is JSON.
pub const MANIFEST: &str = "manifest.";
/// Precedes the name of a manifest that could not be applied. The value is the error.
pub const MANIFEST_ERROR: &str = "error.";

pub type Record = BTreeMap<String, String>;

pub fn read(api: &impl Reader) -> Result<Record, KubeError> {
    let record = api.find_config_map(KUBE_SYSTEM, NAME)?.map(|it| it.data).unwrap_or_default();
    if record.get(VERSION.0).is_some_and(|version| version != VERSION.1) {
        return Err(KubeError::Client(format!("the ConfigMap {KUBE_SYSTEM}/{NAME} needs a newer Kindling")));
    }
    Ok(record)
}

pub fn identity(record: &Record) -> Result<KeyRecord, KubeError> {
    let parsed = record.get(IDENTITY).map(|text| serde_json::from_str(text)).transpose();
    parsed.map(Option::unwrap_or_default).map_err(|_| {
        KubeError::Client(format!(
            "`{IDENTITY}` in the ConfigMap {KUBE_SYSTEM}/{NAME} is damaged, or needs a newer Kindling"
        ))
    })
}

pub fn set_identity(api: &impl Writer, identity: &KeyRecord) -> Result<(), KubeError> {
    set(api, IDENTITY, (!identity.is_empty()).then(|| serde_json::json!(identity).to_string()))
}

/// Whether some Secrets may still be stored with a key that the configuration lacks.
pub fn is_rewrite_pending(record: &Record) -> bool {
    record.get(PENDING).is_some_and(|it| it == REWRITE)
}

/// Returns the names in an entry that is a list.
pub fn list(record: &Record, key: &str) -> Option<Vec<String>> {
    Some(record.get(key)?.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect())
}

/// Sets one entry, or removes it if `value` is `None`.
pub fn set(api: &impl Writer, key: &str, value: Option<String>) -> Result<(), KubeError> {
    let data = [(VERSION.0.to_owned(), VERSION.1.to_owned())].into();
    api.create_if_absent(&ConfigMap { metadata: Metadata::new(Some(KUBE_SYSTEM), NAME), data })?;
    api.patch_config_map(
        KUBE_SYSTEM,
        NAME,
        &Patch { data: [(key.to_owned(), value)].into(), ..Patch::default() },
    )
}
