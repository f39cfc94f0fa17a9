//! Reports why a text is not valid TOML, with the parser's messages.
//!
//! The file may hold secrets, so no error quotes it. An error names at most an invisible character by its code point.

use std::ops::Range;

use toml::de::{DeTable, Error};

use super::findings::{Findings, Reason};
use super::hidden::{BYTE_ORDER_MARK, is_hidden};

/// Above this size only the first error is reported. The parser needs hundreds of bytes for each error, and a file
/// that is not TOML has one on every line.
const MAX_RECOVERY_BYTES: usize = 32 << 10;

/// Adds the errors of a text that the parser has rejected with `first`.
pub(super) fn report(text: &str, first: Error, findings: &Findings) {
    let errors =
        if text.len() > MAX_RECOVERY_BYTES { vec![first] } else { DeTable::parse_recoverable(text).1 };
    // An error's `Display` quotes the line.
    let mut errors = Vec::from_iter(errors.iter().map(|it| (it.span().unwrap_or_default(), it.message())));
    errors.sort_by_key(|(span, _)| span.start);
    // The parser often reports one mistake several times, so keep the first error of each line.
    errors.dedup_by(|(later, _), (earlier, _)| {
        text.get(earlier.start..later.start).is_some_and(|between| !between.contains('\n'))
    });
    for (span, message) in errors {
        let (found, remedy) = match invisible_at(text, &span) {
            Some(c) => (
                format!("; found the invisible character U+{:04X}", u32::from(c)),
                "retype the line without that character, and save the file as UTF-8 with LF or CRLF line endings",
            ),
            None => (String::new(), "correct the syntax at this position; see https://toml.io"),
        };
        findings.structural(
            Reason::SyntaxError,
            "",
            span,
            &format!("not valid TOML: {message}{found}"),
            remedy,
        );
    }
}

/// Returns the first character in `span`, or next to it, that an editor shows as nothing or as a space.
fn invisible_at(text: &str, span: &Range<usize>) -> Option<char> {
    let before = text.get(..span.start)?.trim_start_matches(BYTE_ORDER_MARK).chars().next_back();
    let start = span.start - before.map_or(0, char::len_utf8);
    let mut near = text[start..].char_indices().take_while(|(at, _)| start + at <= span.end);
    let is_ordinary =
        |at: usize| [" ", "\t", "\n", "\r\n"].iter().any(|it| text[start + at..].starts_with(it));
    near.find(|(at, c)| (is_hidden(*c) || c.is_whitespace()) && !is_ordinary(*at)).map(|(_, c)| c)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::input::{Source, read};

    /// Returns each error's line and message.
    fn reported(text: &str) -> Vec<(usize, String)> {
        let report = read(Source::new("a.toml", text), |_| Some(())).expect_err(text);
        assert!(!report.to_string().contains("s3cret"), "{report}");
        report.records().into_iter().map(|record| (record.line, record.message.to_owned())).collect()
    }

    #[test]
    fn invisible_character_is_named() {
        for (text, line, code) in [
            ("a\u{a0}=\u{a0}1\n", 1, "U+00A0"),
            ("a = 1\n\u{3000}\n", 2, "U+3000"),
            ("a = \"é\"\u{202f}# b\n", 1, "U+202F"),
            ("s3cret\u{200b} = 1\n", 1, "U+200B"),
            ("a = \u{202e}1\n", 1, "U+202E"),
            ("a = 1\n\u{feff}b = 1\n", 2, "U+FEFF"),
            ("a = \"s3cret\u{1b}\"\n", 1, "U+001B"),
            ("# s3cret\u{1}\n", 1, "U+0001"),
            ("a = 1\rb = 2\r", 1, "U+000D"),
            ("a\0 \0=\0 \x001\0", 1, "U+0000"),
        ] {
            let errors = reported(text);
            assert!(
                matches!(&errors[..], [(at, it)] if *at == line && it.ends_with(code)),
                "{text:?}: {errors:?}"
            );
        }
    }

    #[test]
    fn visible_mistake_is_reported_without_its_text() {
        for text in [
            "\u{feff}a = s3cret\r\n",
            "a = “s3cret”\n",
            "a = \"s3cret\r\n",
            "a = \"C:\\s3cret\"\n",
            "s3cret\r\n",
            "role: s3cret\n",
            "s3cret = 1\ns3cret = 2\n",
            "s3cret = 1\ns3cret.b = 2\n",
        ] {
            let errors = reported(text);
            assert!(matches!(&errors[..], [(_, it)] if !it.contains("U+")), "{text:?}: {errors:?}");
        }
    }

    #[test]
    fn each_line_gets_one_error_unless_the_file_is_large() {
        let lines = |text: &str| Vec::from_iter(reported(text).into_iter().map(|(line, _)| line));
        assert_eq!(lines("a = b c\nd = 1\ne = yes\n[f\n"), [1, 3, 4]);
        for line in ["a b\n", "{a:", "[", "\u{200b}"] {
            assert_eq!(lines(&line.repeat(MAX_RECOVERY_BYTES + 1)).len(), 1, "{line}");
        }
    }
}
