//! YAML of other programs, read by a parser.

pub mod tree;

use serde::de::DeserializeOwned;

/// The error for a text that is not YAML or lacks a required value. The message quotes nothing, because the text may
/// have secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("has invalid YAML or an unexpected structure{}", .line.map(|line| format!(" at line {line}")).unwrap_or_default())]
pub struct YamlError {
    line: Option<usize>,
}

/// Reads a file of one document.
pub fn read<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    yaml_serde::from_str(text)
        .map_err(|error| YamlError { line: error.location().map(|location| location.line()) })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn an_error_names_the_line_and_quotes_nothing() {
        let read = read::<BTreeMap<String, u32>>;
        assert_eq!(read("a: 1\nb: 2 # two\n"), Ok([("a".to_owned(), 1), ("b".to_owned(), 2)].into()));
        for text in ["a: 1\nb: s3cret\n", "a: 1\nb: [s3cret\n"] {
            let error = read(text).expect_err("it is wrong").to_string();
            assert!(error.starts_with("has invalid YAML") && !error.contains("s3cret"), "{error}");
        }
    }
}
