//! Finds the mistakes that the TOML parser reports only by their symptoms, or far from their cause.
//!
//! The scanner runs only on text that the parser has rejected. It tracks strings, comments and brackets, nothing more.

use super::error::{BYTE_ORDER_MARK, Mistake};
use super::pasted::{self, Fix};

pub struct Scan {
    /// Each mistake with its byte offset. A mistake that repeats within a line is listed once.
    pub mistakes: Vec<(usize, Mistake)>,
    /// The text with pasted characters and foreign syntax corrected, at the same byte offsets.
    pub repaired: String,
    /// The offset of the first bracket or multi-line string that is never closed. Later errors are unreliable.
    pub unclosed: Option<usize>,
}

pub fn scan(text: &str) -> Scan {
    let mut scanner = Scanner {
        text,
        at: if text.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len_utf8() } else { 0 },
        result: Scan { mistakes: Vec::new(), repaired: text.to_owned(), unclosed: None },
        on_this_line: Vec::new(),
        brackets: Vec::new(),
        runaway_string: None,
    };
    while scanner.at < text.len() {
        scanner.line();
    }
    if let Some((at, bracket)) = scanner.brackets.first().copied() {
        scanner.unclosed(at, Mistake::unclosed(bracket));
    }
    scanner.result
}

struct Scanner<'t> {
    text: &'t str,
    at: usize,
    result: Scan,
    on_this_line: Vec<Mistake>,
    /// The open arrays and inline tables, outermost first.
    brackets: Vec<(usize, char)>,
    /// The first multi-line string that seems to be closed by the opening quotes of the next one.
    runaway_string: Option<usize>,
}

/// The ASCII character that `c` was meant to be.
fn intended(c: char) -> char {
    match pasted::fix(c) {
        Some(Fix::Replace(ascii)) => ascii,
        Some(Fix::Delete | Fix::Complete) => ' ',
        None => c,
    }
}

impl<'t> Scanner<'t> {
    fn rest(&self) -> &'t str {
        &self.text[self.at..]
    }

    fn next(&mut self) -> Option<(usize, char)> {
        let (at, c) = (self.at, self.rest().chars().next()?);
        self.at += c.len_utf8();
        if c == '\n' {
            self.on_this_line.clear();
        }
        Some((at, c))
    }

    fn at_line_end(&self) -> bool {
        let rest = self.rest();
        rest.is_empty() || rest.starts_with('\n') || rest.starts_with("\r\n")
    }

    fn report(&mut self, at: usize, mistake: Mistake) {
        let is_same = |other: &Mistake| match (*other, mistake) {
            (Mistake::Pasted(_, one), Mistake::Pasted(_, another)) => one == another,
            _ => *other == mistake,
        };
        if !self.on_this_line.iter().any(is_same) {
            self.on_this_line.push(mistake);
            self.result.mistakes.push((at, mistake));
        }
    }

    fn unclosed(&mut self, at: usize, mistake: Mistake) {
        if self.result.unclosed.is_none_or(|first| at < first) {
            self.result.unclosed = Some(at);
            self.result.mistakes.push((at, mistake));
        }
    }

    /// Replaces `c` with `ascii`, padded to the same length.
    fn repair(&mut self, at: usize, c: char, ascii: char) {
        // A space would split a bare key.
        let padding = if ascii == '-' || ascii.is_ascii_alphanumeric() { "0" } else { " " };
        let replacement = format!("{ascii}{}", padding.repeat(c.len_utf8() - 1));
        self.result.repaired.replace_range(at..at + c.len_utf8(), &replacement);
    }

    /// Reports `c` if it is a pasted character or a lone carriage return.
    fn check(&mut self, at: usize, c: char) {
        if let Some(fix) = pasted::fix(c) {
            self.report(at, Mistake::Pasted(c, fix));
            self.repair(at, c, intended(c));
        } else if c == '\r' && !self.text[at..].starts_with("\r\n") {
            self.report(at, Mistake::CarriageReturn);
            self.repair(at, c, '\n');
        }
    }

    /// Strings and comments may contain any character except ASCII control characters.
    fn check_text(&mut self, at: usize, c: char) {
        if c.is_ascii_control() {
            self.check(at, c);
        }
    }

    /// Scans to the end of the line, or of the line on which a multi-line string ends.
    fn line(&mut self) {
        let mut in_key = self.brackets.last().is_none_or(|(_, bracket)| *bracket == '{');
        let (mut is_first, mut is_header, mut in_word) = (true, false, false);
        while let Some((at, written)) = self.next() {
            if is_first && let Some(mistake) = foreign_line(&self.text[at..], self.brackets.is_empty()) {
                self.report(at, mistake);
                self.repair(at, written, '#');
                self.comment();
                continue;
            }
            let c = intended(written);
            if c == ':' && in_key && !is_header {
                in_key = false;
                // In `registry:5000 = ...` the colon is part of a key that needs quotes.
                if !starts_with_key(self.rest()) {
                    let pasted = Mistake::Pasted(written, Fix::Replace('='));
                    self.report(at, if written == c { Mistake::Colon } else { pasted });
                    self.repair(at, written, '=');
                    in_word = false;
                    continue;
                }
            }
            self.check(at, written);
            match c {
                '\n' => return,
                '#' => self.comment(),
                '"' | '\'' if !in_word => self.string(at, written),
                '[' if is_first && self.brackets.is_empty() => is_header = true,
                '[' | '{' if !is_header => {
                    self.brackets.push((at, c));
                    in_key = c == '{';
                }
                ']' | '}' if !is_header => self.close(c),
                ',' => in_key = self.brackets.last().is_some_and(|(_, bracket)| *bracket == '{'),
                '=' => in_key = false,
                _ => {}
            }
            is_first &= c.is_whitespace();
            in_word = !c.is_whitespace() && !".=,[]{}".contains(c);
        }
    }

    fn close(&mut self, closing: char) {
        if let Some((at, opening)) = self.brackets.pop()
            && (opening == '[') != (closing == ']')
        {
            self.unclosed(at, Mistake::unclosed(opening));
            self.brackets.pop();
        }
    }

    fn comment(&mut self) {
        while !self.at_line_end()
            && let Some((at, c)) = self.next()
        {
            self.check_text(at, c);
        }
    }

    /// Scans the string whose first quote, `opening`, is at `start`.
    fn string(&mut self, start: usize, opening: char) {
        let quote = intended(opening);
        let triple = if quote == '"' { "\"\"\"" } else { "'''" };
        if self.text[start..].starts_with(triple) {
            self.at = start + triple.len();
            return self.multi_line_string(start, triple);
        }
        // Where the string was probably meant to end, if it turns out to be unclosed.
        let mut intended_end = None;
        while !self.at_line_end()
            && let Some((at, c)) = self.next()
        {
            if c == quote || (opening != quote && intended(c) == quote) {
                return self.check(at, c);
            }
            if c == '\\' && quote == '"' {
                if self.rest().starts_with('"') {
                    intended_end = Some((at, Mistake::Backslash));
                }
                self.escape(at, false);
            } else if intended(c) == quote {
                intended_end = Some((at, Mistake::Pasted(c, Fix::Replace(quote))));
            }
            self.check_text(at, c);
        }
        if opening == quote {
            let (at, mistake) = intended_end.unwrap_or((start, Mistake::UnclosedString));
            self.report(at, mistake);
        }
        // The string may have swallowed closing brackets and a comma. Put them back after a placeholder value.
        let mut placeholder = "0".to_owned();
        for c in self.text[start..self.at].chars() {
            if matches!((self.brackets.last(), c), (Some((_, '[')), ']') | (Some((_, '{')), '}')) {
                self.brackets.pop();
                placeholder.push(c);
            }
        }
        let width = self.at - start;
        if !self.brackets.is_empty() && placeholder.len() < width {
            placeholder.push(',');
        }
        placeholder.push_str(&" ".repeat(width - placeholder.len()));
        self.result.repaired.replace_range(start..self.at, &placeholder);
    }

    fn multi_line_string(&mut self, start: usize, triple: &str) {
        while !self.rest().starts_with(triple) {
            match self.next() {
                Some((at, '\\')) if triple.starts_with('"') => self.escape(at, true),
                Some((at, c)) => self.check_text(at, c),
                None => {
                    return self
                        .unclosed(self.runaway_string.unwrap_or(start), Mistake::UnclosedMultiLineString);
                }
            }
        }
        if self.text[..self.at].ends_with("= ") {
            self.runaway_string.get_or_insert(start);
        }
        // Up to two more quotes belong to the string.
        let quote = triple.as_bytes()[0];
        self.at += self.rest().bytes().take(5).take_while(|byte| *byte == quote).count();
    }

    /// Checks the escape sequence after the backslash at `at` (<https://toml.io/en/v1.1.0#string>).
    fn escape(&mut self, at: usize, is_multi_line: bool) {
        let rest = self.rest();
        let is_code_point = |digits: usize| {
            let hex = rest.get(1..=digits).filter(|hex| hex.bytes().all(|byte| byte.is_ascii_hexdigit()));
            hex.and_then(|hex| char::from_u32(u32::from_str_radix(hex, 16).ok()?)).is_some()
        };
        let is_valid = match rest.chars().next() {
            Some('b' | 't' | 'n' | 'f' | 'r' | 'e' | '"' | '\\') => self.next().is_some(),
            Some('x') => is_code_point(2),
            Some('u') => is_code_point(4),
            Some('U') => is_code_point(8),
            _ => is_multi_line && rest.trim_start_matches([' ', '\t']).starts_with(['\r', '\n']),
        };
        if !is_valid {
            self.report(at, Mistake::Backslash);
        }
    }
}

/// Recognizes a line in another language by how it starts.
fn foreign_line(line: &str, is_top_level: bool) -> Option<Mistake> {
    let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| line.starts_with(prefix));
    if starts(&["```", "~~~"]) {
        Some(Mistake::CodeFence)
    } else if starts(&["//", ";"]) {
        Some(Mistake::ForeignComment)
    } else if is_top_level && starts(&["---\n", "---\r", "- "]) && !line.starts_with("- =") {
        Some(Mistake::Yaml)
    } else {
        None
    }
}

/// Whether the text starts with an unquoted key, or the rest of one, followed by `=`.
pub fn starts_with_key(rest: &str) -> bool {
    let after = rest.trim_start_matches(|c: char| c.is_alphanumeric() || "-_./:".contains(c));
    after.len() < rest.len() && after.trim_start_matches([' ', '\t']).starts_with('=')
}
