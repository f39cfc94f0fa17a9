//! Secret texts, which no log and no error shows.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::InvalidValue;
#[cfg(feature = "schema")]
use super::{schema_type, text};
use crate::text::input::{Section, Unquoted};

/// A secret text without `Display`, and with a `Debug` that hides it. Only [`Secret::expose`] and the serialization
/// of a role file or secrets file show the text.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self)
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

/// A bootstrap token, `[a-z0-9]{6}\.[a-z0-9]{16}`: a public id and a secret
/// (<https://kubernetes.io/docs/reference/access-authn-authz/bootstrap-tokens/>).
#[derive(Clone, PartialEq, Eq)]
pub struct BootstrapToken(String);

impl BootstrapToken {
    /// The token in the spec of a machine that has joined; no cluster accepts it.
    pub fn placeholder() -> Self {
        Self("000000.0000000000000000".to_owned())
    }
    /// The public id of the token.
    pub fn id(&self) -> &str {
        &self.0[..6]
    }
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl FromStr for BootstrapToken {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let good = |part: &str, n| {
            part.len() == n && part.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit())
        };
        match text.split_once('.') {
            Some((id, secret)) if good(id, 6) && good(secret, 16) => Ok(Self(text.to_owned())),
            // The text is a secret, even a mistyped one.
            _ => Err(InvalidValue::new(
                "not a bootstrap token (expected 6 characters, a dot and 16 characters, using only a-z and 0-9)",
            )),
        }
    }
}

impl fmt::Debug for BootstrapToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.***", self.id())
    }
}

impl<'de> Deserialize<'de> for BootstrapToken {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

impl Serialize for BootstrapToken {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

/// The lengths of VRRP's password: keepalived takes no more, and fewer can be guessed.
pub const VRRP_PASSWORD: RangeInclusive<usize> = 8..=8;
/// The lengths of the password of haproxy's page.
pub const STATS_PASSWORD: RangeInclusive<usize> = 8..=64;

/// Reads a password that only machines use. The files of several programs contain it, so it has letters and digits alone.
pub fn read_password(
    s: &mut Section<'_, '_>,
    key: &str,
    lengths: RangeInclusive<usize>,
    remedy: &str,
) -> Option<Secret> {
    let password: Secret = s.required_secret(key, remedy)?;
    let text = password.expose();
    if lengths.contains(&text.len()) && text.bytes().all(|b| b.is_ascii_alphanumeric()) {
        return Some(password);
    }
    let (least, most) = lengths.into_inner();
    let length = if least == most { least.to_string() } else { format!("{least} to {most}") };
    s.error(
        key,
        format!("must be {length} characters long and contain only letters and digits"),
        "set a different password; a random string of letters and digits will do",
    );
    None
}

impl Unquoted for Secret {}
impl Unquoted for BootstrapToken {}

#[cfg(feature = "schema")]
schema_type!(BootstrapToken, text("bootstrap token", r"^[a-z0-9]{6}\.[a-z0-9]{16}$", None));
#[cfg(feature = "schema")]
schema_type!(Secret, text("secret", "", None));
