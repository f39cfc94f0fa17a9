//! Encrypts the operator's own EncryptionConfiguration for a snapshot's copy off the node.
//!
//! The key is derived from the key of the cluster's CA, which only the control plane nodes and the secrets file have.

use serde::{Deserialize, Serialize};

use crate::config::FirstVersion;
use crate::ledger::sealed::{decrypt, encrypt};
use crate::role::types::{PrivateKey, Secret};

const PURPOSE: &str = "kindling snapshot keys";

/// The content of the file `encryption.sealed`.
#[derive(Serialize, Deserialize)]
pub struct SealedKeys {
    version: FirstVersion,
    sealed: String,
}

/// Each text follows the name of the file.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    #[error("is damaged, or has a format that needs a newer Kindling")]
    Format,
    #[error("was encrypted with another CA key")]
    Foreign,
}

impl SealedKeys {
    pub fn seal(config: &str, ca_key: &PrivateKey) -> Option<String> {
        let sealed = encrypt(config.into(), ca_key, PURPOSE)?;
        Some(format!("{:#}\n", serde_json::json!(Self { version: FirstVersion, sealed })))
    }

    pub fn open(file: &str, ca_key: &PrivateKey) -> Result<Secret, OpenError> {
        let Self { sealed, .. } = serde_json::from_str(file).map_err(|_| OpenError::Format)?;
        let config = decrypt(&sealed, ca_key, PURPOSE).ok_or(OpenError::Foreign)?;
        String::from_utf8(config).map(Secret::new).map_err(|_| OpenError::Format)
    }
}
