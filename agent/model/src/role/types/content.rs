//! The names and the content of the files that a role file carries.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{InvalidValue, Secret, string_type};
use crate::text::input::Unquoted;

/// A file name without a directory. It is also a valid ConfigMap key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileName(String);

impl FileName {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for FileName {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let is_valid = text.len() <= 100
            && text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
        is_valid.then(|| Self(text.into())).ok_or_else(|| {
            InvalidValue::new("a name has up to 100 letters, digits, dots, dashes and underscores, and starts with a letter or a digit")
        })
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

string_type!(FileName, "file name", most 100, "^[A-Za-z0-9][A-Za-z0-9._-]*$");

/// A text of several lines in a file that an operator writes. It may be secret, so no error quotes it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Multiline(pub Secret);

impl Unquoted for Multiline {
    const IS_PEM: bool = true;
}

/// A text that may be secret. A role file stores it in base64, always under the key `encoded`, which the agent redacts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Encoded(pub Secret);

impl Encoded {
    pub fn new(text: impl Into<String>) -> Self {
        Self(Secret::new(text))
    }

    pub fn expose(&self) -> &str {
        self.0.expose()
    }
}

impl Serialize for Encoded {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(self.expose()))
    }
}

impl<'de> Deserialize<'de> for Encoded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = STANDARD.decode(String::deserialize(deserializer)?).ok();
        let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        text.map(Self::new).ok_or_else(|| serde::de::Error::custom("is not UTF-8 text in base64"))
    }
}

#[cfg(feature = "schema")]
super::schema_type!(Encoded, super::text("base64", "^[A-Za-z0-9+/=]*$", None));
