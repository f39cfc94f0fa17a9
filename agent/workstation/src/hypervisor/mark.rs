//! The mark by which a VM belongs to a cluster.

use std::fmt;
use std::str::FromStr;

use serde::Serialize;

use model::role::types::ClusterName;

/// Lowercase hexadecimal digits, which are safe in the name of a VM or a file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ClusterId(String);

impl ClusterId {
    pub const DIGITS: usize = 12;

    pub(super) fn of(cluster: &ClusterName, fingerprint: &str) -> Self {
        Self(model::digest::sha256(format!("{cluster}\n{fingerprint}"))[..Self::DIGITS].to_owned())
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl FromStr for ClusterId {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let is_id =
            text.len() == Self::DIGITS && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
        is_id.then(|| Self(text.to_owned())).ok_or(())
    }
}

/// What Kindling records on a VM that it owns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mark {
    pub cluster: ClusterId,
    pub node: String,
    /// The UUID of the VM that was marked. A manual clone inherits the mark, but has another UUID.
    pub uuid: String,
}
