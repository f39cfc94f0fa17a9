//! Reads optional fields of an untyped Kubernetes object.

use serde_json::Value;

/// Returns an empty text for a missing field.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns an empty list for a missing field.
pub fn entries(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
