//! A Kubernetes manifest that the control plane nodes apply.

pub mod documents;

use std::io::{Read, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::sha256;
use crate::role::types::{FileName, Secret};

/// The size limit of one manifest.
pub const MAX_MANIFEST_BYTES: u64 = 16 << 20;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// Applies the manifest once, and never changes or deletes its objects. Use it for what Helm or Flux takes over.
    #[default]
    Once,
    /// Applies each change, reverts manual edits within five minutes, and deletes the objects that you remove, except
    /// Namespaces, CRDs, PersistentVolumes and PersistentVolumeClaims.
    Sync,
}

/// A manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// Identifies the manifest in the cluster's record of what has been applied.
    pub name: FileName,
    /// When the manifest is applied.
    pub mode: Mode,
    /// The digest of the YAML text.
    pub sha256: String,
    /// The YAML text, compressed with gzip, in base64.
    pub encoded: Secret,
}

impl Manifest {
    pub fn new(name: FileName, mode: Mode, text: &str) -> Self {
        let encoded = Secret::new(STANDARD.encode(gzip(text)));
        Self { name, mode, sha256: sha256(text), encoded }
    }

    /// Returns `None` if the content is damaged.
    pub fn text(&self) -> Option<String> {
        let (bytes, mut text) = (STANDARD.decode(self.encoded.expose()).ok()?, String::new());
        GzDecoder::new(&bytes[..]).take(MAX_MANIFEST_BYTES).read_to_string(&mut text).ok()?;
        (sha256(&text) == self.sha256).then_some(text)
    }
}

pub fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish()).expect("writing to memory cannot fail")
}
