//! Prints progress and warnings, and keeps text out of standard output when a script reads JSON there.

use std::fmt::Display;

use serde::Serialize;

use model::error::Diagnostic;
use model::text::output::plain;

#[derive(Debug, Clone, Copy)]
pub struct Console {
    /// Whether standard output is reserved for JSON.
    pub json: bool,
}

impl Console {
    /// Prints text to standard output, or to standard error in JSON mode.
    pub fn print(self, text: impl Display) {
        if self.json { eprintln!("{text}") } else { println!("{text}") }
    }

    /// In JSON mode, prints one object of a stream as a single line.
    pub fn event(self, value: &impl Serialize) {
        if self.json {
            println!("{}", serde_json::to_string(value).expect("an event serializes to JSON"));
        }
    }

    /// Prints the result of a command: `value` in JSON mode, otherwise `text`.
    pub fn result(self, value: &impl Serialize, text: impl Display) {
        if self.json { print_json(value) } else { println!("{text}") }
    }
}

/// The lines at the bottom of a terminal that are updated in place.
#[derive(Default)]
pub struct Redraw {
    rows: usize,
}

impl Redraw {
    /// Returns the text that replaces the previous lines by `lines`.
    pub fn replace(&mut self, lines: &[String]) -> String {
        let up = if self.rows > 0 { format!("\u{1b}[{}A", self.rows) } else { String::new() };
        let rows = String::from_iter(lines.iter().map(|line| format!("\r\u{1b}[2K{}\n", plain(line))));
        self.rows = lines.len();
        // Line wrapping (DECAWM) is off meanwhile, so that each line takes one row.
        format!("\u{1b}[?7l{up}{rows}\u{1b}[J\u{1b}[?7h")
    }
}

pub fn print_json(value: &impl Serialize) {
    println!("{}", serde_json::to_string_pretty(value).expect("a result serializes to JSON"));
}

pub fn progress(text: impl Display) {
    eprintln!("{text}");
}

pub fn note(text: impl Display) {
    eprintln!("kindling: note: {text}");
}

pub fn warn(text: impl Display) {
    eprintln!("kindling: warning: {text}");
}

/// Prints an error after which the command continues.
pub fn error(error: &impl Diagnostic) {
    eprintln!("kindling: {}", error.with_remedy());
}
