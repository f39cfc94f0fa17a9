//! Quotes text for a POSIX shell.

use std::path::Path;

/// Quotes a word, so that the shell takes it as it is.
pub fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Returns a path for a suggested command, with quotes only if the shell needs them.
pub fn argument(path: impl AsRef<Path>) -> String {
    let text = path.as_ref().to_string_lossy();
    let is_plain =
        !text.is_empty() && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"/._-+:@,".contains(&it));
    if is_plain { text.into() } else { quoted(&text) }
}
