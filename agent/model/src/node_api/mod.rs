//! The protocol of the node API: HTTPS with client certificates, and JSON under `/v1`.
//!
//! `docs/reference/node-api.md` describes the protocol for operators.

pub mod authority;
pub mod call;
pub mod config;
pub mod operation;
pub mod operator;
pub mod probe;
pub mod views;

use serde::{Deserialize, Serialize};

/// The size limit of a JSON request.
pub const MAX_REQUEST_BYTES: usize = 64 << 10;
/// The size limit of one part of an upload.
pub const MAX_UPLOAD_PART_BYTES: usize = 4 << 20;

/// The body of an error response, and the result of a failed operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub cause: String,
    pub remedy: String,
}

/// An error response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The HTTP status code.
    pub status: u16,
    pub problem: Problem,
}

impl Refusal {
    pub fn new(status: u16, cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { status, problem: Problem { cause: cause.into(), remedy: remedy.into() } }
    }
}

/// A random identifier of a credential, an operation or an upload. It is safe in file names and unit names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Id(String);

#[derive(Debug, thiserror::Error)]
#[error("an ID must consist of {} lower-case letters and digits", Id::LENGTH)]
pub struct InvalidId;

impl Id {
    const LENGTH: usize = 10;

    pub fn random() -> Result<Self, crate::pki::PkiError> {
        crate::pki::password(Self::LENGTH).map(Self)
    }
}

impl TryFrom<String> for Id {
    type Error = InvalidId;

    fn try_from(text: String) -> Result<Self, InvalidId> {
        let is_valid =
            text.len() == Self::LENGTH && text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
        if is_valid { Ok(Self(text)) } else { Err(InvalidId) }
    }
}

impl std::str::FromStr for Id {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        text.to_owned().try_into()
    }
}

impl std::fmt::Display for Id {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl crate::text::input::Unquoted for Id {}
