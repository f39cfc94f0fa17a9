//! Formats, parses and validates the times in status records and console lines.

use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime};

const DATE: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");

/// Whether `seconds` is a plausible timestamp or duration: from 0 to about 300 years. Data from a node may be
/// corrupt or malicious.
pub fn is_time(seconds: f64) -> bool {
    (0.0..1e10).contains(&seconds)
}

/// Whether the absolute value of every number in `record` passes [`is_time`]. Most numbers in a record are times.
pub fn has_times(record: &serde_json::Value) -> bool {
    match record {
        serde_json::Value::Number(number) => number.as_f64().is_some_and(|number| is_time(number.abs())),
        serde_json::Value::Array(items) => items.iter().all(has_times),
        serde_json::Value::Object(fields) => fields.values().all(has_times),
        _ => true,
    }
}

/// Formats seconds since the epoch, for example as `2026-11-24T23:12:01.250Z`.
pub fn date_text(at: f64) -> String {
    let date = OffsetDateTime::from_unix_timestamp_nanos((at * 1e3).round() as i128 * 1_000_000);
    date.ok().and_then(|date| date.format(DATE).ok()).unwrap_or_default()
}

pub fn date_of(text: &str) -> Option<f64> {
    let date = PrimitiveDateTime::parse(text, DATE).ok()?.assume_utc();
    Some((date.unix_timestamp_nanos() / 1_000_000) as f64 / 1e3)
}
