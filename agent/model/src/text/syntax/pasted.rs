//! Characters that come with text pasted from web pages, word processors and terminals, and their replacements.

use crate::text::hidden::is_hidden;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fix {
    Replace(char),
    Delete,
    /// The character stands for text that was left out.
    Complete,
}

/// Each character with its Unicode name or alias.
const CHARACTERS: &[(char, &str, Fix)] = &[
    ('\u{ab}', "LEFT-POINTING DOUBLE ANGLE QUOTATION MARK", Fix::Replace('"')),
    ('\u{bb}', "RIGHT-POINTING DOUBLE ANGLE QUOTATION MARK", Fix::Replace('"')),
    ('\u{201c}', "LEFT DOUBLE QUOTATION MARK", Fix::Replace('"')),
    ('\u{201d}', "RIGHT DOUBLE QUOTATION MARK", Fix::Replace('"')),
    ('\u{201e}', "DOUBLE LOW-9 QUOTATION MARK", Fix::Replace('"')),
    ('\u{201f}', "DOUBLE HIGH-REVERSED-9 QUOTATION MARK", Fix::Replace('"')),
    ('\u{2033}', "DOUBLE PRIME", Fix::Replace('"')),
    ('\u{300c}', "LEFT CORNER BRACKET", Fix::Replace('"')),
    ('\u{300d}', "RIGHT CORNER BRACKET", Fix::Replace('"')),
    ('\u{b4}', "ACUTE ACCENT", Fix::Replace('\'')),
    ('\u{2018}', "LEFT SINGLE QUOTATION MARK", Fix::Replace('\'')),
    ('\u{2019}', "RIGHT SINGLE QUOTATION MARK", Fix::Replace('\'')),
    ('\u{201a}', "SINGLE LOW-9 QUOTATION MARK", Fix::Replace('\'')),
    ('\u{201b}', "SINGLE HIGH-REVERSED-9 QUOTATION MARK", Fix::Replace('\'')),
    ('\u{2032}', "PRIME", Fix::Replace('\'')),
    ('\u{a0}', "NO-BREAK SPACE", Fix::Replace(' ')),
    ('\u{1680}', "OGHAM SPACE MARK", Fix::Replace(' ')),
    ('\u{2000}', "EN QUAD", Fix::Replace(' ')),
    ('\u{2001}', "EM QUAD", Fix::Replace(' ')),
    ('\u{2002}', "EN SPACE", Fix::Replace(' ')),
    ('\u{2003}', "EM SPACE", Fix::Replace(' ')),
    ('\u{2004}', "THREE-PER-EM SPACE", Fix::Replace(' ')),
    ('\u{2005}', "FOUR-PER-EM SPACE", Fix::Replace(' ')),
    ('\u{2006}', "SIX-PER-EM SPACE", Fix::Replace(' ')),
    ('\u{2007}', "FIGURE SPACE", Fix::Replace(' ')),
    ('\u{2008}', "PUNCTUATION SPACE", Fix::Replace(' ')),
    ('\u{2009}', "THIN SPACE", Fix::Replace(' ')),
    ('\u{200a}', "HAIR SPACE", Fix::Replace(' ')),
    ('\u{202f}', "NARROW NO-BREAK SPACE", Fix::Replace(' ')),
    ('\u{205f}', "MEDIUM MATHEMATICAL SPACE", Fix::Replace(' ')),
    ('\u{3000}', "IDEOGRAPHIC SPACE", Fix::Replace(' ')),
    ('\u{85}', "NEXT LINE", Fix::Replace('\n')),
    ('\u{2028}', "LINE SEPARATOR", Fix::Replace('\n')),
    ('\u{2029}', "PARAGRAPH SEPARATOR", Fix::Replace('\n')),
    ('\u{2010}', "HYPHEN", Fix::Replace('-')),
    ('\u{2011}', "NON-BREAKING HYPHEN", Fix::Replace('-')),
    ('\u{2012}', "FIGURE DASH", Fix::Replace('-')),
    ('\u{2013}', "EN DASH", Fix::Replace('-')),
    ('\u{2014}', "EM DASH", Fix::Replace('-')),
    ('\u{2015}', "HORIZONTAL BAR", Fix::Replace('-')),
    ('\u{2212}', "MINUS SIGN", Fix::Replace('-')),
    ('\u{3001}', "IDEOGRAPHIC COMMA", Fix::Replace(',')),
    ('\u{3002}', "IDEOGRAPHIC FULL STOP", Fix::Replace('.')),
    ('\u{3010}', "LEFT BLACK LENTICULAR BRACKET", Fix::Replace('[')),
    ('\u{3011}', "RIGHT BLACK LENTICULAR BRACKET", Fix::Replace(']')),
    ('\u{2026}', "HORIZONTAL ELLIPSIS", Fix::Complete),
    ('\u{0}', "NULL", Fix::Delete),
    ('\u{8}', "BACKSPACE", Fix::Delete),
    ('\u{b}', "LINE TABULATION", Fix::Delete),
    ('\u{c}', "FORM FEED", Fix::Delete),
    ('\u{1a}', "SUBSTITUTE", Fix::Delete),
    ('\u{1b}', "ESCAPE", Fix::Delete),
    ('\u{7f}', "DELETE", Fix::Delete),
    ('\u{ad}', "SOFT HYPHEN", Fix::Delete),
    ('\u{200b}', "ZERO WIDTH SPACE", Fix::Delete),
    ('\u{200c}', "ZERO WIDTH NON-JOINER", Fix::Delete),
    ('\u{200d}', "ZERO WIDTH JOINER", Fix::Delete),
    ('\u{200e}', "LEFT-TO-RIGHT MARK", Fix::Delete),
    ('\u{200f}', "RIGHT-TO-LEFT MARK", Fix::Delete),
    ('\u{2060}', "WORD JOINER", Fix::Delete),
    ('\u{fe0f}', "VARIATION SELECTOR-16", Fix::Delete),
    ('\u{feff}', "BYTE ORDER MARK", Fix::Delete),
    ('\u{ff02}', "FULLWIDTH QUOTATION MARK", Fix::Replace('"')),
    ('\u{ff03}', "FULLWIDTH NUMBER SIGN", Fix::Replace('#')),
    ('\u{ff07}', "FULLWIDTH APOSTROPHE", Fix::Replace('\'')),
    ('\u{ff0b}', "FULLWIDTH PLUS SIGN", Fix::Replace('+')),
    ('\u{ff0c}', "FULLWIDTH COMMA", Fix::Replace(',')),
    ('\u{ff0d}', "FULLWIDTH HYPHEN-MINUS", Fix::Replace('-')),
    ('\u{ff0e}', "FULLWIDTH FULL STOP", Fix::Replace('.')),
    ('\u{ff0f}', "FULLWIDTH SOLIDUS", Fix::Replace('/')),
    ('\u{ff1a}', "FULLWIDTH COLON", Fix::Replace(':')),
    ('\u{ff1d}', "FULLWIDTH EQUALS SIGN", Fix::Replace('=')),
    ('\u{ff3b}', "FULLWIDTH LEFT SQUARE BRACKET", Fix::Replace('[')),
    ('\u{ff3d}', "FULLWIDTH RIGHT SQUARE BRACKET", Fix::Replace(']')),
    ('\u{ff3f}', "FULLWIDTH LOW LINE", Fix::Replace('_')),
    ('\u{ff5b}', "FULLWIDTH LEFT CURLY BRACKET", Fix::Replace('{')),
    ('\u{ff5d}', "FULLWIDTH RIGHT CURLY BRACKET", Fix::Replace('}')),
];

/// The distance between a full-width form and its ASCII character.
const FULLWIDTH_OFFSET: u32 = 0xfee0;

fn lookup(c: char) -> Option<(&'static str, Fix)> {
    CHARACTERS.iter().find(|(known, ..)| *known == c).map(|(_, name, fix)| (*name, *fix))
}

/// How to correct `c`. `None` for ordinary text in any script, which may be part of a secret and is never named.
pub fn fix(c: char) -> Option<Fix> {
    match c {
        ' '..='~' | '\t' | '\n' | '\r' => None,
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(c) - FULLWIDTH_OFFSET).map(Fix::Replace),
        _ => lookup(c).map(|(_, fix)| fix).or_else(|| is_hidden(c).then_some(Fix::Delete)),
    }
}

/// The code point and name of a character that has a [`fix`].
pub fn name(c: char) -> String {
    let name = match lookup(c) {
        Some((name, _)) => name,
        None if c.is_control() => "(a control character)",
        None if is_hidden(c) => "(an invisible character)",
        None => "(a full-width character)",
    };
    format!("U+{:04X} {name}", u32::from(c))
}

impl Fix {
    pub fn remedy(self) -> String {
        match self {
            Self::Replace(quote @ ('"' | '\'')) => {
                format!("use a straight quote (`{quote}`) at both ends of the string")
            }
            Self::Replace(' ') => "replace the character with an ordinary space".into(),
            Self::Replace('\n') => "replace the character with an ordinary line break".into(),
            Self::Replace(ascii) => format!("replace the character with `{ascii}`"),
            Self::Delete => "delete the character; if your editor does not show it, retype the line".into(),
            Self::Complete => "replace the ellipsis with the text that was left out, or delete it".into(),
        }
    }
}
