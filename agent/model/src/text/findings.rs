//! The mistakes in a file, and the places of its keys.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::Serialize;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::hidden::BYTE_ORDER_MARK;
use super::hidden::short;

/// One mistake (or one warning) in a file, with what to do about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Dotted path of the key, `nodes.master1.address`; empty for the file as a whole.
    pub key: String,
    /// Byte range in the file.
    pub span: Range<usize>,
    pub message: String,
    pub remedy: String,
    pub severity: Severity,
    pub reason: Reason,
}

/// The kind of a problem. Scripts match on these values, so they must not be renamed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    /// The file as a whole is missing, unreadable, empty or unsafe.
    InvalidFile,
    SyntaxError,
    UnknownKey,
    MissingKey,
    /// A value is wrong, or conflicts with another value.
    InvalidValue,
    /// The node would get this part of the user-data.
    Applied,
    /// The node would not get this part of the user-data.
    Ignored,
    /// The effect of this part of the user-data is known only on the node.
    Unchecked,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Error,
    Warning,
    Note,
}

/// A file's text with its name, to turn byte offsets into lines and columns.
#[derive(Clone)]
pub struct Source {
    pub path: PathBuf,
    pub text: String,
}

impl Source {
    pub fn new(path: impl AsRef<Path>, text: impl Into<String>) -> Self {
        Self { path: path.as_ref().to_path_buf(), text: text.into() }
    }

    /// Line and column of a byte offset, both from 1; the column counts characters.
    pub fn line_column(&self, offset: usize) -> (usize, usize) {
        let mut end = offset.min(self.text.len());
        while !self.text.is_char_boundary(end) {
            end -= 1;
        }
        // Editors do not count a leading byte order mark as a column.
        let before = &self.text[..end];
        let before = before.strip_prefix(BYTE_ORDER_MARK).unwrap_or(before);
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or("").chars().count() + 1;
        (line, column)
    }
}

// The text may hold secrets, so it never reaches a Debug output.
impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("path", &self.path).finish_non_exhaustive()
    }
}

/// All problems of one file, ready to be printed.
#[derive(Debug, Clone)]
pub struct Report {
    pub source: Source,
    pub problems: Vec<Problem>,
}

/// One problem as `--json` prints it.
#[derive(Debug, Serialize)]
pub struct ProblemRecord<'a> {
    pub file: &'a Path,
    pub line: usize,
    pub column: usize,
    pub key: &'a str,
    pub severity: Severity,
    pub reason: Reason,
    pub message: &'a str,
    pub remedy: &'a str,
}

impl Report {
    pub fn has_errors(&self) -> bool {
        self.problems.iter().any(|p| p.severity == Severity::Error)
    }

    pub fn records(&self) -> Vec<ProblemRecord<'_>> {
        self.problems
            .iter()
            .map(|p| {
                let (line, column) = self.source.line_column(p.span.start);
                ProblemRecord {
                    file: &self.source.path,
                    line,
                    column,
                    key: &p.key,
                    severity: p.severity,
                    reason: p.reason,
                    message: &p.message,
                    remedy: &p.remedy,
                }
            })
            .collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, r) in self.records().iter().enumerate() {
            if n > 0 {
                writeln!(f)?;
            }
            let word = match r.severity {
                Severity::Error => "error",
                Severity::Warning => "warning",
                Severity::Note => "note",
            };
            write!(f, "{}:{}:{}: {word}: ", r.file.display(), r.line, r.column)?;
            if !r.key.is_empty() {
                write!(f, "{}: ", r.key)?;
            }
            write!(f, "{}", r.message)?;
            if !r.remedy.is_empty() {
                write!(f, "\n  remedy: {}", r.remedy)?;
            }
        }
        Ok(())
    }
}

impl std::error::Error for Report {}

/// The maximum number of problems reported for a file.
const TOLD: usize = 100;
/// The most that are kept: a damaged file may have one at each of its bytes.
const KEPT: usize = 1000;

/// The problems that the sections of one file have found, and the place of each key in it.
#[derive(Debug, Default)]
pub struct Findings {
    problems: RefCell<Vec<Problem>>,
    /// How many more there were than are kept.
    surplus: Cell<usize>,
    places: BTreeMap<String, Range<usize>>,
    lenient: Cell<bool>,
}

impl Findings {
    pub(super) fn of(table: &DeTable<'_>) -> Self {
        let mut places = BTreeMap::new();
        places_of(table, "", &mut places);
        Self { places, ..Self::default() }
    }

    /// Whether the file has a value, right or wrong, at this dotted path.
    pub fn has(&self, key: &str) -> bool {
        self.places.contains_key(key)
    }

    /// Where the value at a dotted path stands; where it is missing, the table that it would be in.
    pub fn place(&self, key: &str) -> Range<usize> {
        let mut path = key;
        loop {
            match (self.places.get(path), path.rsplit_once('.')) {
                (Some(place), _) => return place.clone(),
                (None, Some((parent, _))) => path = parent,
                (None, None) => return 0..0,
            }
        }
    }

    /// Runs `read`. If `lenient` is set, its errors become warnings, except those for malformed input.
    pub fn lenient_if<T>(&self, lenient: bool, read: impl FnOnce() -> T) -> T {
        let previous = self.lenient.replace(lenient);
        let value = read();
        self.lenient.set(previous);
        value
    }

    pub fn is_lenient(&self) -> bool {
        self.lenient.get()
    }

    /// Records an error that [`Findings::lenient_if`] does not turn into a warning, because the value cannot be used.
    pub fn malformed_at(
        &self,
        key: &str,
        span: Range<usize>,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        self.push(key, span, message.into(), remedy.into(), Severity::Error);
    }

    /// An error at the place of its key.
    pub fn error(&self, key: &str, message: impl Into<String>, remedy: impl Into<String>) {
        self.error_at(key, self.place(key), message, remedy);
    }

    /// A warning at the place of its key.
    pub fn warning(&self, key: &str, message: impl Into<String>, remedy: impl Into<String>) {
        self.push(key, self.place(key), message.into(), remedy.into(), Severity::Warning);
    }

    /// An error that stands elsewhere than its key's value.
    pub fn error_at(
        &self,
        key: &str,
        span: Range<usize>,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        let severity = if self.is_lenient() { Severity::Warning } else { Severity::Error };
        self.push(key, span, message.into(), remedy.into(), severity);
    }

    /// A warning that stands elsewhere than its key's value.
    pub fn warning_at(
        &self,
        key: &str,
        span: Range<usize>,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        self.push(key, span, message.into(), remedy.into(), Severity::Warning);
    }

    /// Like [`Findings::malformed_at`], for an error in the file's structure rather than in a value.
    pub(super) fn structural(
        &self,
        reason: Reason,
        key: &str,
        span: Range<usize>,
        message: &str,
        remedy: &str,
    ) {
        let (key, message, remedy) = (key.to_owned(), message.to_owned(), remedy.to_owned());
        self.record(Problem { key, span, message, remedy, severity: Severity::Error, reason });
    }

    fn push(&self, key: &str, span: Range<usize>, message: String, remedy: String, severity: Severity) {
        let reason = if key.is_empty() { Reason::InvalidFile } else { Reason::InvalidValue };
        self.record(Problem { key: key.to_owned(), span, message, remedy, severity, reason });
    }

    pub fn record(&self, problem: Problem) {
        let mut problems = self.problems.borrow_mut();
        if problems.len() >= KEPT {
            self.surplus.set(self.surplus.get() + 1);
            return;
        }
        let problem = Problem { message: short(problem.message), remedy: short(problem.remedy), ..problem };
        // The nodes of a pool share one table.
        if !problems
            .iter()
            .any(|it| (&it.span, &it.key, &it.message) == (&problem.span, &problem.key, &problem.message))
        {
            problems.push(problem);
        }
    }

    pub fn has_errors(&self) -> bool {
        self.problems.borrow().iter().any(|p| p.severity == Severity::Error)
    }

    pub fn has_error_at(&self, key: &str) -> bool {
        self.problems.borrow().iter().any(|p| p.severity == Severity::Error && p.key == key)
    }

    /// Whether anything below a dotted path is wrong already.
    pub fn has_errors_in(&self, path: &str) -> bool {
        let below = |key: &str| key.strip_prefix(path).is_some_and(|rest| rest.starts_with(['.', '[']));
        self.problems.borrow().iter().any(|p| p.severity == Severity::Error && below(&p.key))
    }

    /// The problems in the order of the file: the errors first where there are more than anyone reads.
    pub fn into_report(self, source: Source) -> Report {
        let mut problems = self.problems.into_inner();
        problems.sort_by_key(|p| p.span.start);
        let surplus = problems.len().saturating_sub(TOLD) + self.surplus.get();
        if surplus > 0 {
            problems.sort_by_key(|p| p.severity as u8);
            let severity = problems[0].severity;
            problems.truncate(TOLD);
            problems.sort_by_key(|p| p.span.start);
            problems.push(Problem {
                key: String::new(),
                span: problems.last().map_or(0..0, |last| last.span.clone()),
                message: format!("{surplus} more problems are not shown"),
                remedy: "fix the problems above first".to_owned(),
                severity,
                reason: Reason::InvalidFile,
            });
        }
        Report { source, problems }
    }
}

/// The values of a table by their dotted paths, as `Section::path_of` writes them.
fn places_of(table: &DeTable<'_>, path: &str, places: &mut BTreeMap<String, Range<usize>>) {
    for (key, value) in table {
        let path =
            if path.is_empty() { key.get_ref().to_string() } else { format!("{path}.{}", key.get_ref()) };
        value_places(value, path, places);
    }
}

fn value_places(value: &Spanned<DeValue<'_>>, path: String, places: &mut BTreeMap<String, Range<usize>>) {
    match value.get_ref() {
        DeValue::Table(table) => places_of(table, &path, places),
        DeValue::Array(items) => {
            items.iter().enumerate().for_each(|(n, item)| value_places(item, format!("{path}[{n}]"), places));
        }
        _ => {}
    }
    places.insert(path, value.span());
}
