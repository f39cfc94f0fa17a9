//! The version number of the configuration's formats.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The `version` field of a format that has only version 1. Any other number fails to parse.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct FirstVersion;

#[derive(Debug, thiserror::Error)]
#[error("format version {0} needs a newer Kindling")]
pub struct UnknownVersion(u32);

impl TryFrom<u32> for FirstVersion {
    type Error = UnknownVersion;

    fn try_from(version: u32) -> Result<Self, UnknownVersion> {
        if version == 1 { Ok(Self) } else { Err(UnknownVersion(version)) }
    }
}

impl From<FirstVersion> for u32 {
    fn from(_: FirstVersion) -> Self {
        1
    }
}

/// An optional part of a stored format. It has a version of its own, so that earlier releases still read the rest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionedSet {
    version: FirstVersion,
    pub items: BTreeSet<String>,
}

impl VersionedSet {
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }
}

impl FromIterator<String> for VersionedSet {
    fn from_iter<I: IntoIterator<Item = String>>(items: I) -> Self {
        Self { version: FirstVersion, items: BTreeSet::from_iter(items) }
    }
}
