//! Defines a syntax error, and the mistakes that the scanner recognizes.

use std::ops::Range;

use super::pasted::{self, Fix};

/// The parser accepts this character at the start of a file.
pub const BYTE_ORDER_MARK: char = '\u{feff}';

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyntaxError {
    pub span: Range<usize>,
    pub cause: String,
    pub remedy: String,
}

impl SyntaxError {
    pub(super) fn new(span: Range<usize>, cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { span, cause: cause.into(), remedy: remedy.into() }
    }
}

/// A mistake that the scanner recognizes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mistake {
    Pasted(char, Fix),
    CarriageReturn,
    CodeFence,
    ForeignComment,
    Yaml,
    Colon,
    Backslash,
    UnclosedString,
    UnclosedMultiLineString,
    UnclosedArray,
    UnclosedInlineTable,
}

impl Mistake {
    pub(super) fn unclosed(bracket: char) -> Self {
        if bracket == '[' { Self::UnclosedArray } else { Self::UnclosedInlineTable }
    }

    pub(super) fn at(self, at: usize) -> SyntaxError {
        let (cause, remedy) = match self {
            Self::Pasted(c, fix) => {
                let cause = format!("unexpected character {}", pasted::name(c));
                return SyntaxError::new(at..at + c.len_utf8(), cause, fix.remedy());
            }
            Self::CarriageReturn => (
                "U+000D CARRIAGE RETURN without a line feed",
                "delete the character, or save the file with LF or CRLF line endings",
            ),
            Self::CodeFence => ("Markdown code fence", "delete this line"),
            Self::ForeignComment => ("unsupported comment syntax", "start the comment with `#`"),
            Self::Yaml => (
                "YAML list item or document separator",
                "write a list as `key = [\"a\", \"b\"]`, and delete `---` lines",
            ),
            Self::Colon => {
                ("`:` after a key, as in YAML or JSON", "write `key = value`, or `[key]` to start a table")
            }
            Self::Backslash => (
                "unescaped backslash in a double-quoted string",
                r"write each backslash as `\\`, or use single quotes, as in 'C:\dir\file'",
            ),
            Self::UnclosedString => ("unclosed string", "add the closing quote on the same line"),
            Self::UnclosedMultiLineString => {
                ("unclosed multi-line string", "end the string with the same three quotes that start it")
            }
            Self::UnclosedArray => ("unclosed array", "add `]` after the last element"),
            Self::UnclosedInlineTable => ("unclosed inline table", "add `}` after the last value"),
        };
        SyntaxError::new(at..at + 1, cause, remedy)
    }
}
