//! Formats, parses and validates the times in status records and console lines.

use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime};

const DATE: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");

/// Whether a number can be seconds on a clock or of a run: from 0 to 300 years. What a node says may be damaged, or written to do
/// harm.
pub fn is_time(seconds: f64) -> bool {
    (0.0..1e10).contains(&seconds)
}

/// Whether every number of a record, most of which are times, can be one.
pub fn has_times(record: &serde_json::Value) -> bool {
    match record {
        serde_json::Value::Number(number) => number.as_f64().is_some_and(|number| is_time(number.abs())),
        serde_json::Value::Array(items) => items.iter().all(has_times),
        serde_json::Value::Object(fields) => fields.values().all(has_times),
        _ => true,
    }
}

/// `2026-11-24T23:12:01.250Z`
pub fn date_text(at: f64) -> String {
    let date = OffsetDateTime::from_unix_timestamp_nanos((at * 1e3).round() as i128 * 1_000_000);
    date.ok().and_then(|date| date.format(DATE).ok()).unwrap_or_default()
}

pub fn date_of(text: &str) -> Option<f64> {
    let date = PrimitiveDateTime::parse(text, DATE).ok()?.assume_utc();
    Some((date.unix_timestamp_nanos() / 1_000_000) as f64 / 1e3)
}
