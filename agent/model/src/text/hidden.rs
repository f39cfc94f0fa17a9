//! Characters that no reader sees, and that a terminal or a parser obeys.

use std::borrow::Cow;
use std::fmt::Write;

use icu_properties::CodePointMapData;
use icu_properties::props::GeneralCategory as Category;

/// The TOML and YAML parsers accept this character at the start of a file.
pub const BYTE_ORDER_MARK: char = '\u{feff}';

/// The longest text that [`short`] leaves whole, in characters: more than any message of Kindling's own.
const LONGEST: usize = 2000;

/// Whether a character steers a terminal, ends a line for some reader, or has no shape: Unicode's controls, format characters, and
/// separators of lines and paragraphs (Cc, Cf, Zl, Zp), and the last two of each plane, which are no characters.
pub fn is_hidden(c: char) -> bool {
    if c.is_ascii() {
        return c.is_ascii_control();
    }
    let category = CodePointMapData::<Category>::new().get(c);
    let hides = [Category::Control, Category::Format, Category::LineSeparator, Category::ParagraphSeparator];
    hides.contains(&category) || u32::from(c) & 0xfffe == 0xfffe
}

/// The name of the first hidden character, as an error has it.
pub fn hidden_in(text: &str) -> Option<String> {
    text.chars().find(|c| is_hidden(*c)).map(|c| match c {
        '\n' | '\r' => "a line break".to_owned(),
        '\t' => "a tab".to_owned(),
        _ => format!("the invisible character U+{:04X}", u32::from(c)),
    })
}

/// Text of another machine or program on one line, with hidden characters as `\u001b`, and cut where it is too long.
pub fn shown(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    short(escaped(&line, &[]).into_owned())
}

/// The text, or its beginning where it is longer than anyone reads.
pub fn short(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(LONGEST) {
        text.truncate(end);
        text.push_str("...");
    }
    text
}

/// The text with each hidden character as JSON escapes it, but for those in `kept`.
pub fn escaped<'t>(text: &'t str, kept: &[char]) -> Cow<'t, str> {
    let is_escaped = |c: char| is_hidden(c) && !kept.contains(&c);
    if !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut written = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        if is_escaped(c) {
            let mut units = [0; 2];
            for unit in c.encode_utf16(&mut units) {
                write!(written, "\\u{unit:04x}").expect("writing to a String cannot fail");
            }
        } else {
            written.push(c);
        }
    }
    Cow::Owned(written)
}

/// Returns a line of a serial console without colours, cursor movements and carriage returns.
pub fn without_escapes(line: &str) -> String {
    let mut text = String::with_capacity(line.len());
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        if c != '\u{1b}' {
            if !is_hidden(c) || c == '\t' {
                text.push(c);
            }
            continue;
        }
        match chars.next() {
            // CSI: up to its final byte (ECMA-48, 5.4)
            Some('[') => while chars.next().is_some_and(|c| !('@'..='~').contains(&c)) {},
            // OSC: up to BEL or ESC \
            Some(']') => {
                while let Some(c) = chars.next() {
                    if c == '\u{7}' || (c == '\u{1b}' && chars.next_if_eq(&'\\').is_some()) {
                        break;
                    }
                }
            }
            _ => {}
        }
    }
    text.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_steers_a_terminal_or_ends_a_line_is_written_out() {
        for c in [
            '\0',
            '\u{1b}',
            '\u{7f}',
            '\u{85}',
            '\u{ad}',
            '\u{200b}',
            '\u{2028}',
            '\u{202e}',
            '\u{feff}',
            '\u{ffff}',
            '\u{e0041}',
        ] {
            assert!(is_hidden(c), "{c:?}");
            // A reader of JSON gets the character back.
            let json = format!("\"{}\"", escaped(&c.to_string(), &[]));
            assert_eq!(serde_json::from_str::<char>(&json).ok(), Some(c), "{json}");
        }
        for c in ['a', 'é', '節', '\u{301}', '\u{a0}', '🔥'] {
            assert!(!is_hidden(c), "{c:?}");
        }
        assert_eq!(shown("all\r\n  is\twell\u{1b}[2J"), "all is well\\u001b[2J");
        assert_eq!(shown(&"é".repeat(LONGEST + 1)).chars().count(), LONGEST + 3);
        assert_eq!(escaped("a\n\tb", &['\n', '\t']), "a\n\tb");
    }
}
