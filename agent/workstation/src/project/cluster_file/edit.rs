//! Changes one value in the text of a cluster file, and keeps its comments and layout.

use toml::de::DeTable;

/// Replaces the value of the top-level `key`. Returns `None` if the text is not TOML, or lacks the key.
pub fn set_string(text: &str, key: &str, value: &str) -> Option<String> {
    let span = DeTable::parse(text).ok()?.get_ref().get(key)?.span();
    Some(format!("{}{}{}", &text[..span.start], toml::Value::from(value), &text[span.end..]))
}
