//! Standard output and standard error.
//!
//! The reader may exit first, as in `kindling plan | head`: the output is then dropped, and the work continues.
//! SIGPIPE stays ignored, as in every Rust program, because it would also kill the process when a peer closes a
//! connection, in the middle of a change to the machine.
//!
//! What is printed may come from a node, from the API or out of a file, and a terminal obeys what it is sent: hidden characters are
//! written out. Only `kindling up` draws, by itself.

use std::borrow::Cow;
use std::fmt::Arguments;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

use super::hidden::escaped;

/// The last line of a command that ran with `--dry-run`.
pub const DRY_RUN: &str = "dry run: nothing was changed";

/// The first error of standard output other than a missing reader, such as a full disk.
static FAILED: OnceLock<String> = OnceLock::new();

static IS_CLOSED: AtomicBool = AtomicBool::new(false);

/// Whether a write to standard output has failed. A command whose only job is to print can then stop.
pub fn is_closed() -> bool {
    IS_CLOSED.load(Ordering::Relaxed)
}

fn note(result: io::Result<()>) {
    IS_CLOSED.fetch_or(result.is_err(), Ordering::Relaxed);
    if let Err(error) = result
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        let _ = FAILED.set(error.to_string());
    }
}

/// What standard output has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Printed {
    Nothing,
    /// Only single lines, such as a stream of JSON objects.
    Lines,
    /// A text of several lines, such as a JSON document.
    Document,
}

static PRINTED: Mutex<Printed> = Mutex::new(Printed::Nothing);

pub fn printed() -> Printed {
    *PRINTED.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn out(text: Arguments<'_>) {
    let (text, mut printed) = (text.to_string(), PRINTED.lock().unwrap_or_else(PoisonError::into_inner));
    *printed =
        (*printed).max(if text.trim_end().contains('\n') { Printed::Document } else { Printed::Lines });
    note(io::stdout().lock().write_all(plain(&text).as_bytes()));
}

/// A failure is dropped: standard error is where it would be reported.
pub fn err(text: Arguments<'_>) {
    let _ = io::stderr().lock().write_all(plain(&text.to_string()).as_bytes());
}

/// Text for a terminal, which may have several lines.
pub fn plain(text: &str) -> Cow<'_, str> {
    escaped(text, &['\n', '\t'])
}

/// Joins the first ten items with commas, and states how many more there are.
pub fn short_list(items: &[String]) -> String {
    const MAX_ITEMS: usize = 10;
    if items.len() <= MAX_ITEMS {
        return items.join(", ");
    }
    format!("{}, and {} more", items[..MAX_ITEMS].join(", "), items.len() - MAX_ITEMS)
}

/// Flushes standard output. Returns the first error, if the output is incomplete.
pub fn finish() -> Option<&'static str> {
    note(io::stdout().flush());
    FAILED.get().map(String::as_str)
}

// These macros replace the standard library's, which panic if the reader is gone.

#[macro_export]
macro_rules! print {
    ($($text:tt)*) => { $crate::text::output::out(::std::format_args!($($text)*)) };
}

#[macro_export]
macro_rules! println {
    ($($text:tt)*) => { $crate::print!("{}\n", ::std::format_args!($($text)*)) };
}

#[macro_export]
macro_rules! eprintln {
    ($($text:tt)*) => { $crate::text::output::err(::std::format_args!("{}\n", ::std::format_args!($($text)*))) };
}
