//! Encrypts a ledger for its transfer, with a key that is derived from the key of the cluster's CA.
//!
//! TLS shows only that the other side is a node of this cluster, and a worker may have taken over the address of a
//! removed control plane node. Only control plane nodes and the holder of the secrets file can read or write a sealed
//! ledger.

use std::io::{Read, Write};

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};

use super::Ledger;
use crate::role::types::PrivateKey;

const MAX_LEDGER_BYTES: u64 = 16 << 20;

/// The nonce and the ciphertext of the compressed ledger, in base64.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed(String);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    #[error("cannot encrypt the ledger")]
    Seal,
    #[error("the ledger was not encrypted with this cluster's CA key")]
    Foreign,
    #[error("the ledger has a format that needs a newer Kindling")]
    Format,
}

const PURPOSE: &str = "kindling ledger";

/// Each `purpose` has a separate key.
fn cipher(ca_key: &PrivateKey, purpose: &str) -> RandomizedNonceKey {
    let root = hmac::Key::new(hmac::HMAC_SHA256, ca_key.expose().trim().as_bytes());
    RandomizedNonceKey::new(&AES_256_GCM, hmac::sign(&root, purpose.as_bytes()).as_ref())
        .expect("a SHA-256 digest is a valid AES-256 key")
}

/// Returns the nonce and the ciphertext, in base64.
pub fn encrypt(mut bytes: Vec<u8>, ca_key: &PrivateKey, purpose: &str) -> Option<String> {
    let nonce = cipher(ca_key, purpose).seal_in_place_append_tag(Aad::empty(), &mut bytes).ok()?;
    Some(STANDARD.encode([&nonce.as_ref()[..], &bytes].concat()))
}

/// Reverses [`encrypt`]. Returns `None` for another key or purpose, and for a damaged text.
pub fn decrypt(text: &str, ca_key: &PrivateKey, purpose: &str) -> Option<Vec<u8>> {
    let mut bytes = STANDARD.decode(text).ok()?;
    let (nonce, text) = bytes.split_at_mut_checked(NONCE_LEN)?;
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    Some(cipher(ca_key, purpose).open_in_place(nonce, Aad::empty(), text).ok()?.to_vec())
}

impl Sealed {
    pub fn new(ledger: &Ledger, ca_key: &PrivateKey) -> Result<Self, SealError> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let compressed = encoder
            .write_all(serde_json::json!(ledger).to_string().as_bytes())
            .and_then(|()| encoder.finish());
        compressed.ok().and_then(|bytes| encrypt(bytes, ca_key, PURPOSE)).map(Self).ok_or(SealError::Seal)
    }

    pub fn open(&self, ca_key: &PrivateKey) -> Result<Ledger, SealError> {
        let text = decrypt(&self.0, ca_key, PURPOSE).ok_or(SealError::Foreign)?;
        let mut json = Vec::new();
        GzDecoder::new(&*text)
            .take(MAX_LEDGER_BYTES)
            .read_to_end(&mut json)
            .map_err(|_| SealError::Format)?;
        serde_json::from_slice(&json).map_err(|_| SealError::Format)
    }
}
