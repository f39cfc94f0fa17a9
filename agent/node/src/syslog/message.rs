//! Converts a journal entry into a syslog message (RFC 5424).

use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::system::output_lines::TRUNCATED;

/// The facility `daemon` and the severity `info`.
const DEFAULTS: [u8; 2] = [3, 6];
const MAX_APP_NAME_BYTES: usize = 48;
const MAX_PROCESS_ID_BYTES: usize = 128;

/// The fields that [`format()`] reads, besides those that journalctl always prints.
pub const FIELDS: &str = "MESSAGE,PRIORITY,SYSLOG_FACILITY,SYSLOG_IDENTIFIER,_COMM,_PID";
/// The longest part of a JSON escape sequence or surrogate pair at which a line can be cut.
const MAX_ESCAPE_BYTES: usize = 12;

/// Parses a line of `journalctl --output=json`. A truncated line is closed, and keeps the start of its message.
pub fn parse(line: &str) -> Option<Value> {
    let Some(start) = line.strip_suffix(TRUNCATED) else { return serde_json::from_str(line).ok() };
    let message_end = |cut: usize| start.get(..start.len().checked_sub(cut)?);
    let candidates = (0..=MAX_ESCAPE_BYTES)
        .filter_map(message_end)
        .flat_map(|it| ["\"}", "]}"].map(|end| format!("{it}{end}")));
    let closed = candidates.into_iter().find_map(|text| serde_json::from_str(&text).ok());
    Some(
        closed.unwrap_or_else(|| serde_json::json!({ "MESSAGE": "a journal entry was too long to forward" })),
    )
}

/// `entry` is a line of `journalctl --output=json`.
pub fn format(entry: &Value, node: &str) -> String {
    let text = |key: &str| entry[key].as_str();
    let number = |key: &str, limit: u8| text(key)?.parse::<u8>().ok().filter(|it| *it < limit);
    let priority = number("SYSLOG_FACILITY", 24).unwrap_or(DEFAULTS[0]) * 8
        + number("PRIORITY", 8).unwrap_or(DEFAULTS[1]);
    let time = text("__REALTIME_TIMESTAMP").and_then(|micros| {
        let nanos = i128::from(micros.parse::<u64>().ok()?) * 1000;
        OffsetDateTime::from_unix_timestamp_nanos(nanos).ok()?.format(&Rfc3339).ok()
    });
    let name = header(text("SYSLOG_IDENTIFIER").or(text("_COMM")), MAX_APP_NAME_BYTES);
    let process = header(text("_PID"), MAX_PROCESS_ID_BYTES);
    // journalctl prints a message with control characters as a list of bytes.
    let message = text("MESSAGE").map_or_else(
        || {
            String::from_utf8_lossy(
                &serde_json::from_value::<Vec<u8>>(entry["MESSAGE"].clone()).unwrap_or_default(),
            )
            .into_owned()
        },
        str::to_owned,
    );
    format!("<{priority}>1 {} {node} {name} {process} - - {message}", time.as_deref().unwrap_or("-"))
}

/// A header field has only printable ASCII characters, and is `-` if it is missing.
fn header(text: Option<&str>, max_bytes: usize) -> String {
    let field =
        String::from_iter(text.unwrap_or_default().chars().filter(char::is_ascii_graphic).take(max_bytes));
    if field.is_empty() { "-".into() } else { field }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{TRUNCATED, format, parse};

    #[test]
    fn truncated_entry_keeps_the_start_of_its_message() {
        let text = "start \"ä\u{1b}[0m".repeat(20);
        for message in [json!(text), json!(text.as_bytes())] {
            let line = format!(r#"{{"PRIORITY":"3","MESSAGE":{message}}}"#);
            for end in 100..130 {
                let cut = String::from_utf8_lossy(&line.as_bytes()[..end]).into_owned() + TRUNCATED;
                assert!(
                    format(&parse(&cut).unwrap(), "w1").starts_with("<27>1 - w1 - - - - start \"ä"),
                    "{cut}"
                );
            }
        }
    }

    #[test]
    fn entry_keeps_its_priority_time_and_source() {
        let entry = json!({ "PRIORITY": "3", "SYSLOG_FACILITY": "4", "__REALTIME_TIMESTAMP": "1700000000123456",
            "SYSLOG_IDENTIFIER": "my app", "_PID": "7", "MESSAGE": "failed" });
        assert_eq!(format(&entry, "cp1"), "<35>1 2023-11-14T22:13:20.123456Z cp1 myapp 7 - - failed");
    }

    #[test]
    fn missing_and_invalid_fields_get_defaults() {
        let entry = json!({ "PRIORITY": "200", "SYSLOG_FACILITY": "DHCP4", "MESSAGE": [104, 105, 27] });
        assert_eq!(format(&entry, "w1"), "<30>1 - w1 - - - - hi\u{1b}");
    }
}
