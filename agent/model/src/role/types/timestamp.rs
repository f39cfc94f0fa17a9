//! A point in time as it stands in a role file.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use time::format_description::BorrowedFormatItem;
use time::format_description::well_known::Rfc3339;
use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime, UtcOffset};

use crate::text::input::Unquoted;

const NAME_FORMAT: &[BorrowedFormatItem<'_>] =
    format_description!("[year][month][day]T[hour][minute][second]Z");

/// A point in time: a TOML date with a time and an offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(pub OffsetDateTime);

impl Timestamp {
    /// The time to the second, UTC, as a part of a file's name.
    pub fn in_a_name(self) -> String {
        self.0
            .to_offset(UtcOffset::UTC)
            .format(NAME_FORMAT)
            .expect("a timestamp has every component of the format")
    }

    /// Parses the result of [`Self::in_a_name`].
    pub fn from_a_name(text: &str) -> Option<Self> {
        PrimitiveDateTime::parse(text, NAME_FORMAT).ok().map(|time| Self(time.assume_utc()))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.format(&Rfc3339).map_err(|_| fmt::Error)?)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = toml::value::Datetime::deserialize(deserializer)?.to_string();
        let time = OffsetDateTime::parse(&text, &Rfc3339);
        time.map(Self).map_err(|_| {
            serde::de::Error::custom("is not a date and time with a UTC offset, such as 2026-01-31T12:00:00Z")
        })
    }
}

impl Unquoted for Timestamp {
    const KIND: &'static str = "datetime";
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text: toml::value::Datetime = self.to_string().parse().map_err(serde::ser::Error::custom)?;
        text.serialize(serializer)
    }
}

// JSON has no dates: the schema describes the text.
#[cfg(feature = "schema")]
super::schema_type!(Timestamp, schemars::json_schema!({ "type": "string", "format": "date-time" }));
