//! Lists the long-lived tokens that are stored as Secrets, which a key rotation invalidates.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde::Deserialize;
use serde_json::Value;

use super::objects::Metadata;
use super::paths::{BOOTSTRAP_TOKENS, SERVICE_ACCOUNT_TOKENS};
use super::read::Reader;
use crate::kube::KubeError;

/// It has no `Debug`, because it holds a token.
#[derive(Deserialize)]
struct Stored {
    metadata: Metadata,
    #[serde(default)]
    data: BTreeMap<String, String>,
}

pub fn bootstrap_tokens(api: &impl Reader) -> Result<Vec<Metadata>, KubeError> {
    Ok(api.items::<Stored>(BOOTSTRAP_TOKENS)?.into_iter().map(|it| it.metadata).collect())
}

/// Returns the service account token Secrets that were signed with none of the keys in `fingerprints`.
pub fn signed_by_other_keys(
    api: &impl Reader,
    fingerprints: &BTreeSet<String>,
) -> Result<Vec<Metadata>, KubeError> {
    let is_other = |secret: &Stored| {
        let token = secret.data.get("token");
        token.is_some_and(|token| signer(token).is_none_or(|key| !fingerprints.contains(&key)))
    };
    Ok(api.items(SERVICE_ACCOUNT_TOKENS)?.into_iter().filter(is_other).map(|it| it.metadata).collect())
}

/// Like [`signer_of`], for a token in base64.
pub fn signer(token: &str) -> Option<String> {
    signer_of(&String::from_utf8(STANDARD.decode(token).ok()?).ok()?)
}

/// Returns the fingerprint of the key that has signed a token. The key ID in a token's header is the same digest
/// (`keyIDFromPublicKey` in pkg/serviceaccount/jwt.go).
pub fn signer_of(token: &str) -> Option<String> {
    let header: Value =
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split_once('.')?.0).ok()?).ok()?;
    let digest = URL_SAFE_NO_PAD.decode(header["kid"].as_str()?).ok()?;
    Some(digest.iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}")))
}
