use super::*;
use crate::text::input::{Source, read};

/// The errors as a user sees them: `line:column cause | remedy`.
fn reported(text: &str) -> Vec<String> {
    let report = read(Source::new("a.toml", text), |_| Some(())).expect_err(text);
    let lines = report.records().into_iter().map(|record| {
        let cause = record.message.strip_prefix("not valid TOML: ").expect(text);
        format!("{}:{} {cause} | {}", record.line, record.column, record.remedy)
    });
    lines.collect()
}

/// Checks that each text has exactly one error, with this position, cause and remedy, and that it quotes nothing.
fn check(cases: &[(&str, &str, &str, &str)]) {
    let mut wrong = Vec::new();
    for (text, position, cause, remedy) in cases {
        let errors = reported(text);
        let is_expected = |error: &str| {
            let (left, right) = error.split_once(" | ").expect("a remedy");
            left.starts_with(&format!("{position} ")) && left.contains(cause) && right.contains(remedy)
        };
        if !matches!(&errors[..], [error] if is_expected(error) && !error.contains("s3cret")) {
            wrong.push(format!("{text:?}: {errors:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn pasted_characters_are_named_with_their_replacement() {
    check(&[
        ("a = “s3cret”\n", "1:5", "U+201C LEFT DOUBLE QUOTATION MARK", "`\"`"),
        ("a = \"s3cret”\n", "1:12", "U+201D RIGHT DOUBLE QUOTATION MARK", "`\"`"),
        ("a = “s3cret\"\n", "1:5", "U+201C", "`\"`"),
        ("a = ‘s3cret’\n", "1:5", "U+2018 LEFT SINGLE QUOTATION MARK", "`'`"),
        ("a = [„s3cret–#]“, “b”]\n", "1:6", "U+201E", "`\"`"),
        ("a = { b = \"s3cret” }\nc = 1\n", "1:18", "U+201D", "`\"`"),
        ("a\u{a0}=\u{a0}1\n", "1:2", "U+00A0 NO-BREAK SPACE", "ordinary space"),
        ("a = 1\n\u{3000}\n", "2:1", "U+3000 IDEOGRAPHIC SPACE", "ordinary space"),
        ("a = \"é\"\u{202f}# b\n", "1:8", "U+202F NARROW NO-BREAK SPACE", "ordinary space"),
        ("s3cret\u{200b} = 1\n", "1:7", "U+200B ZERO WIDTH SPACE", "delete"),
        ("a = \u{202e}1\n", "1:5", "U+202E (an invisible character)", "delete"),
        ("a = 1\n\u{feff}b = 1\n", "2:1", "U+FEFF BYTE ORDER MARK", "delete"),
        ("\u{feff}a = s3cret\n", "1:5", "unquoted string", "double quotes"),
        ("a = 1\u{2028}b = 1\n", "1:6", "U+2028 LINE SEPARATOR", "line break"),
        ("a–b = 1\n", "1:2", "U+2013 EN DASH", "`-`"),
        ("[a—b]\n", "1:3", "U+2014 EM DASH", "`-`"),
        ("a = −1\n", "1:5", "U+2212 MINUS SIGN", "`-`"),
        ("a ＝ 1\n", "1:3", "U+FF1D FULLWIDTH EQUALS SIGN", "`=`"),
        ("a = [1，2]\n", "1:7", "U+FF0C FULLWIDTH COMMA", "`,`"),
        ("a： 1\n", "1:2", "U+FF1A FULLWIDTH COLON", "`=`"),
        ("a = 12：00:00\n", "1:7", "U+FF1A", "`:`"),
        ("a = 1\n［b]\na = 1\n", "2:1", "U+FF3B FULLWIDTH LEFT SQUARE BRACKET", "`[`"),
        ("a = [\n  1,\n］\nb = 1\n", "3:1", "U+FF3D", "`]`"),
        ("a = １\n", "1:5", "U+FF11 (a full-width character)", "`1`"),
        ("a = [1, …]\n", "1:9", "U+2026 HORIZONTAL ELLIPSIS", "left out"),
        ("a = \"s3cret\u{1b}\"\n", "1:12", "U+001B ESCAPE", "delete"),
        ("# s3cret\u{1}\n", "1:9", "U+0001 (a control character)", "delete"),
        ("\0\0\0\0\0\0", "1:1", "U+0000 NULL", "delete"),
        ("a = 1\rb = 2\rc = 3\r", "1:6", "U+000D CARRIAGE RETURN", "line endings"),
        ("a\0 \0=\0 \x001\0\n\0", "1:1", "UTF-16", "UTF-8"),
    ]);
}

#[test]
fn syntax_of_other_languages_is_recognized() {
    check(&[
        ("```toml\na = 1\n", "1:1", "Markdown code fence", "delete"),
        ("a = 1\nrole: s3cret\n", "2:5", "YAML", "key = value"),
        ("nodes:\r\n", "1:6", "YAML", "[key]"),
        ("a = { \"b\":\"s3cret\" }\n", "1:10", "JSON", "key = value"),
        ("---\na = 1\n", "1:1", "YAML", "delete"),
        ("  - s3cret\n", "1:3", "YAML", "list"),
        ("// it's s3cret\n", "1:1", "comment", "`#`"),
    ]);
}

#[test]
fn common_mistakes_have_a_specific_remedy() {
    check(&[
        ("a = s3cret\n", "1:5", "unquoted string", "double quotes"),
        ("a = s3cret's twin\n", "1:5", "unquoted string", "double quotes"),
        ("a = s3creté\n", "1:5", "unquoted string", "double quotes"),
        ("a = http://s3cret:80/\n", "1:5", "unquoted string", "double quotes"),
        ("a = [first, trouble]\n", "1:6", "unquoted string", "double quotes"),
        ("a = infra\n", "1:5", "unquoted string", "double quotes"),
        ("a = 10.0.0.1/24\n", "1:5", "unquoted string", "address"),
        ("a = 15m\n", "1:5", "unquoted string", "unit"),
        ("a = 2026-13-01\n", "1:5", "date", "correct"),
        ("a = 0600\n", "1:5", "leading zero", "remove"),
        ("a = True\n", "1:5", "boolean", "`true`"),
        ("a = yes\n", "1:5", "boolean", "`true`"),
        ("a = { b = NO }\n", "1:11", "boolean", "`false`"),
        ("a =\nb = 1\n", "1:4", "missing value", "write a value"),
        ("a = \"s3cret\nb = 1\n", "1:5", "unclosed string", "closing quote"),
        ("a = ['s3cret]\nb = 1\n", "1:6", "unclosed string", "closing quote"),
        ("a = [\n  \"s3cret,\n  \"b\",\n]\n", "2:3", "unclosed string", "closing quote"),
        ("a = s3cret\"\n", "1:5", "opening quote", "add a quote"),
        ("a = \"\"\"\ns3cret\n", "1:5", "unclosed multi-line", "three quotes"),
        ("a = '''\ns3cret\nb = '''\ns3cret\n'''\n", "1:5", "unclosed multi-line", "three quotes"),
        ("a = [1, 2\nb = [3]\n[c]\n", "1:5", "unclosed array", "`]`"),
        ("a = { b = [1 }\nc = 1\n", "1:11", "unclosed array", "`]`"),
        ("a = { b = 1\nc = { d = 1 }\n", "1:5", "unclosed inline table", "`}`"),
        ("[a\nb = 1\n", "1:3", "unclosed table header", "`]`"),
        ("a = [\"s3cret\" \"b\"]\n", "1:15", "missing comma", "`,`"),
        ("a = [\n  1\n  2\n]\n", "3:3", "missing comma", "`,`"),
        ("a = { b = \"s3cret\" c = 1 }\n", "1:20", "missing comma", "`,`"),
        ("a = { b = 1 c = 1 }\n", "1:13", "missing comma", "`,`"),
        ("a = [1,, 2]\n", "1:8", "extra comma", "delete"),
        ("a = 1,\n", "1:6", "comma outside", "delete"),
        ("s3cret = 1\ns3cret = 2\n", "2:1", "duplicate key", "remove"),
        ("[s3cret]\n[s3cret]\n", "2:2", "duplicate key or table", "merge"),
        ("a = \"C:\\Users\\s3cret\"\n", "1:8", "backslash", "single quotes"),
        ("a = \"C:\\temp\\\"\n", "1:13", "backslash", "single quotes"),
        ("s3cret\n", "1:7", "expected `=`", "key = value"),
        ("s3cret:5000 = 1\n", "1:7", "unquoted key", "double quotes"),
        ("a/b = 1\n", "1:2", "unquoted key", "double quotes"),
        ("a = \"b\" s3cret\n", "1:9", "unexpected text", "own line"),
    ]);
}

const VALID: &str = "\u{feff}# “a” – b: [\r\na = \"“b”\u{a0}… \\\" \\u00e9 \\x41 #\"\n'c: d' = 'C:\\dir\\'\n\
    e = \"\"\"\n```\n- f: \\  \n\"\"\"\"\n[[g . \"]\"]]\nh = { i = 12:00:00,\n  j = [\n[-1], '''k'''] }\n";

#[test]
fn valid_text_is_never_blamed() {
    assert!(DeTable::parse(VALID).is_ok());
    assert_eq!(scan::scan(VALID).mistakes, []);
}

#[test]
fn independent_mistakes_are_all_reported() {
    let errors = reported("```\na ＝ “b”\nc = yes\n[d\n```\n");
    let positions: Vec<_> = errors.iter().filter_map(|error| error.split(' ').next()).collect();
    assert_eq!(positions, ["1:1", "2:3", "2:5", "3:5", "4:3", "5:1"], "{errors:?}");
}

#[test]
fn large_file_gets_only_its_first_error() {
    for line in ["a = “b”\n", "a b\n", "{a:", "[", "\u{200b}"] {
        assert_eq!(reported(&line.repeat(MAX_RECOVERY_BYTES + 1)).len(), 1, "{line}");
    }
}

#[test]
fn every_rejected_edit_of_a_valid_file_is_explained() {
    for (at, c) in VALID.char_indices() {
        let (before, after) = (&VALID[..at], &VALID[at + c.len_utf8()..]);
        let edits = "\"'\\[]{}=:,#\r\n\0é“’＃＼\u{2028}".chars().map(|new| format!("{before}{new}{after}"));
        for text in edits.chain([before.to_owned(), format!("{before}{after}")]) {
            assert!(DeTable::parse(&text).is_ok() || !errors(&text).is_empty(), "{text:?}");
        }
    }
}

#[test]
fn utf16_is_detected_with_and_without_a_byte_order_mark() {
    for (bytes, is_utf16) in [
        (&b"\xff\xfea\0"[..], true),
        (b"\xfe\xff\0a", true),
        (b"\0a\0b", true),
        (b"\xef\xbb\xbfa", false),
        (b"\0\0\0\0", false),
        (b"", false),
    ] {
        assert_eq!(utf16_error(bytes).is_some(), is_utf16, "{bytes:?}");
    }
}
