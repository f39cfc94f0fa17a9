//! Converts a journal entry into a syslog message (RFC 5424).

use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The facility `daemon` and the severity `info`.
const DEFAULTS: [u8; 2] = [3, 6];
const MAX_APP_NAME_BYTES: usize = 48;
const MAX_PROCESS_ID_BYTES: usize = 128;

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

    use super::format;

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
