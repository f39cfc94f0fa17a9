//! Explains why a text is not valid TOML: the cause, its position and a remedy.
//!
//! The file may hold secrets, so no error quotes it. An error names at most a pasted character by its code point.

mod error;
mod pasted;
mod scan;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use toml::de::{DeTable, Error};

pub use error::{BYTE_ORDER_MARK, SyntaxError};

/// Above this size only the first error is reported. The parser needs hundreds of bytes for each error, and a file
/// that is not TOML has one on every line.
const MAX_RECOVERY_BYTES: usize = 32 << 10;

/// The errors in a text that the parser has rejected, in file order.
pub(super) fn errors(text: &str) -> Vec<SyntaxError> {
    if let Some(error) = utf16_error(text.as_bytes()) {
        return vec![error];
    }
    let scan::Scan { mut mistakes, repaired, unclosed } = scan::scan(text);
    let is_large = text.len() > MAX_RECOVERY_BYTES;
    let limit = if is_large { 1 } else { usize::MAX };
    let is_reliable = |at: usize| unclosed.is_none_or(|unclosed| at <= unclosed);
    mistakes.sort_by_key(|(at, _)| *at);
    let mistakes = mistakes.into_iter().filter(|(at, _)| is_reliable(*at)).take(limit);
    let mut errors: Vec<_> = mistakes.map(|(at, mistake)| mistake.at(at)).collect();

    // Parsing the repaired text avoids follow-up errors, such as duplicate keys below an unrecognized table header.
    let mut others = if is_large {
        DeTable::parse(&repaired).err().into_iter().collect()
    } else {
        DeTable::parse_recoverable(&repaired).1
    };
    let start = |error: &Error| error.span().map_or(0, |span| span.start);
    others.sort_by_key(start);
    // The parser often reports one mistake several times, so keep only its first error on each unexplained line.
    let line_ends: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
    let line_of = |at: usize| line_ends.partition_point(|end| *end < at);
    let mut explained: BTreeSet<_> = errors.iter().map(|error| line_of(error.span.start)).collect();
    for error in others {
        if is_reliable(start(&error)) && explained.insert(line_of(start(&error))) {
            errors.push(explain(&error, &repaired));
        }
    }
    errors.sort_by_key(|error| error.span.start);
    errors.truncate(limit);
    errors
}

/// The error for a UTF-16 file, as written by `>` in Windows PowerShell. `None` for any other content.
pub fn utf16_error(bytes: &[u8]) -> Option<SyntaxError> {
    let is_utf16 = match bytes {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => true,
        // Without a byte order mark, every other byte of ASCII text is zero.
        [a, 0, b, 0, ..] | [0, a, 0, b, ..] => *a != 0 && *b != 0,
        _ => false,
    };
    let remedy = "save the file as UTF-8, or convert it with `iconv -f UTF-16 -t UTF-8`";
    is_utf16.then(|| SyntaxError::new(0..0, "the file is encoded as UTF-16", remedy))
}

const QUOTE_VALUE: &str = "put the value in double quotes";

/// The start of a parser message, with the cause and the remedy to report for it.
const PARSER_ERRORS: &[(&str, &str, &str)] = &[
    ("missing comma", "missing comma", "add `,` between the two items"),
    ("extra comma", "extra comma", "delete the comma"),
    // `workstation::cluster_file` matches on "duplicate key".
    ("duplicate key", "duplicate key or table", "remove or rename one of the two definitions, or merge them"),
    (
        "cannot extend value",
        "this key already has a value",
        "remove one of the two definitions, or merge them",
    ),
    ("unclosed table", "unclosed table header", "add `]` after the table name; quote a name that has spaces"),
    ("unclosed array table", "unclosed table header", "add `]]` after the table name"),
    ("missing table open", "`]` without a matching `[`", "add the opening bracket, or delete this one"),
    ("missing array opening", "`]` without a matching `[`", "add the opening bracket, or delete this one"),
    (
        "missing inline table opening",
        "`}` without a matching `{`",
        "add the opening brace, or delete this one",
    ),
    ("missing opening quote", "missing opening quote", "add a quote at the start of the string"),
    ("key with no value", "expected `=` after the key", KEY_AND_VALUE),
    ("missing assignment", "expected `=` after the key", KEY_AND_VALUE),
    ("missing value for key", "expected `=` after the key", KEY_AND_VALUE),
    ("extra `=`", "extra `=`", "write `key = value` with a single `=`"),
    ("extra assignment", "unexpected `=`", "separate the `key = value` pairs with commas"),
    (
        "unexpected `=` in array",
        "unexpected `=` in an array",
        "quote the element, or write `{ key = value }`",
    ),
    ("unquoted keys cannot be empty", "missing key", "write the key, and remove any stray `.`"),
    (
        "invalid unquoted key",
        "an unquoted key may contain only ASCII letters, digits, `-` and `_`",
        "put the key in double quotes",
    ),
    (
        "unexpected key or value",
        "unexpected text after a value or table header",
        "put each key on its own line, start comments with `#`, and quote a string that has spaces",
    ),
    (
        "unexpected leading zero",
        "number with a leading zero",
        "remove the zero, or quote the value if it is a string",
    ),
    ("cannot recurse", "values are nested too deeply", "reduce the nesting"),
    ("recursion limit", "keys are nested too deeply", "reduce the nesting"),
];

const KEY_AND_VALUE: &str =
    "write `key = value` on one line; quote a key that has spaces; start a comment with `#`";

/// Adds a remedy to a parser error. Only its message is used, because its `Display` quotes the line.
fn explain(error: &Error, text: &str) -> SyntaxError {
    let (message, span) = (error.message(), error.span().unwrap_or(0..0));
    let is_delimiter = |c: char| c.is_whitespace() || "=,[]{}#".contains(c);
    let (before, after) = text.split_at_checked(span.start).unwrap_or((text, ""));
    if message.starts_with("unexpected key or value") && after.trim_start_matches(' ').starts_with(',') {
        return SyntaxError::new(
            span,
            "comma outside an array",
            "delete the comma, or put the list in `[` and `]`",
        );
    }
    if let Some((_, cause, remedy)) = PARSER_ERRORS.iter().find(|(start, ..)| message.starts_with(start)) {
        return SyntaxError::new(span, *cause, *remedy);
    }
    // The parser may point into the middle of an unquoted value.
    let start = before.trim_end_matches(|c| !is_delimiter(c)).len();
    let word = text[start..].split(is_delimiter).next().unwrap_or_default();
    let value = start..start + word.len();
    let next = text[value.end..].trim_start_matches([' ', '\t']);
    let is_value = text[..start].trim_end().ends_with(['=', '[', ',']) && !word.starts_with(['"', '\'']);
    let is_one_of = |words: &[&str]| words.iter().any(|known| word.eq_ignore_ascii_case(known));
    if !is_value {
        SyntaxError::new(span, message, "correct the syntax at this position; see https://toml.io")
    } else if word.is_empty() {
        SyntaxError::new(span, "missing value", "write a value after `=` on the same line, or remove the key")
    } else if scan::starts_with_key(next) {
        let at = text.len() - next.len();
        let remedy = "add `,` between the pairs of an inline table; elsewhere, put each key on its own line";
        SyntaxError::new(at..at, "missing comma or line break", remedy)
    } else if is_one_of(&["true", "false", "yes", "no", "on", "off"]) {
        let remedy = "write `true` or `false` in lower case, or quote the value if it is a string";
        SyntaxError::new(value, "invalid boolean", remedy)
    } else if word.starts_with(|c: char| c.is_ascii_digit() || "+-".contains(c)) {
        let remedy =
            format!("{QUOTE_VALUE} if it is an address, a version or has a unit; otherwise correct it");
        SyntaxError::new(value, "unquoted string, or invalid number or date", remedy)
    } else {
        SyntaxError::new(value, "unquoted string", QUOTE_VALUE)
    }
}
