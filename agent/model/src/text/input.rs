//! Reads a TOML file key by key and collects everything that is wrong with it.
//!
//! serde stops at the first error, but operators should see all of them at once. A [`Section`] therefore reads one
//! key at a time: serde deserializes its value, and each failure becomes a [`Problem`] with the value's span.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::de::DeserializeOwned;
use serde::de::IntoDeserializer;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

pub use crate::text::findings::{Findings, Problem, ProblemRecord, Reason, Report, Severity, Source};
use crate::text::hidden::{BYTE_ORDER_MARK, hidden_in};
use crate::text::{suggest, syntax};

/// Parses `source` and calls `read` with its root. If there are syntax errors, only these are reported, because the
/// rest of the file is unreliable.
///
/// Returns the value together with the warnings, or every problem.
pub fn read<T>(
    source: Source,
    read: impl FnOnce(&mut Section<'_, '_>) -> Option<T>,
) -> Result<(T, Report), Report> {
    let text = source.text.clone();
    if text.trim_start_matches(BYTE_ORDER_MARK).trim().is_empty() {
        let findings = Findings::default();
        findings.error("", "the file is empty", "recreate the file with `kindling new` or `kindling render`");
        return Err(findings.into_report(source));
    }
    let table = match DeTable::parse(&text) {
        Ok(table) => table,
        Err(first) => {
            let findings = Findings::default();
            syntax::report(&text, first, &findings);
            return Err(findings.into_report(source));
        }
    };
    let findings = Findings::of(table.get_ref());
    check_keys(table.get_ref(), &findings);
    if findings.has_errors() {
        return Err(findings.into_report(source));
    }
    let mut root = Section::new(String::new(), 0..0, table.get_ref(), &findings);
    let value = read(&mut root);
    root.finish();
    let absent = Vec::from_iter(root.asked.iter().filter(|key| !findings.has(key)).cloned());
    match value {
        Some(value) if !findings.has_errors() => Ok((value, findings.into_report(source))),
        _ => Err(explain_misplaced(findings.into_report(source), &absent)),
    }
}

const NOT_A_TABLE: &str = "must be a table";

/// In TOML, a key that is appended to a file belongs to its last table. `absent` are the unused top-level keys.
fn explain_misplaced(mut report: Report, absent: &[String]) -> Report {
    for problem in &mut report.problems {
        let is_unexpected = problem.reason == Reason::UnknownKey || problem.message.starts_with(NOT_A_TABLE);
        if let Some((_, key)) =
            problem.key.rsplit_once('.').filter(|(_, key)| is_unexpected && absent.iter().any(|it| it == key))
            && !problem.remedy.starts_with("did you mean")
        {
            problem.remedy = format!("`{key}` is a top-level key: move it above the file's first [table]");
        }
    }
    report
}

/// Refuses keys with hidden characters. They end up in other files as values do, and an error that quotes one would mislead.
fn check_keys(table: &DeTable<'_>, findings: &Findings) {
    for (key, value) in table {
        if let Some(found) = hidden_in(key.get_ref()) {
            findings.structural(
                Reason::SyntaxError,
                "",
                key.span(),
                &format!("key contains {found}"),
                "retype the key without that character",
            );
        }
        let inner = match value.get_ref() {
            DeValue::Array(items) => items.iter().collect(),
            _ => vec![value],
        };
        inner
            .iter()
            .filter_map(|item| item.get_ref().as_table())
            .for_each(|table| check_keys(table, findings));
    }
}

/// The name of a hidden character in a text of this value.
fn hidden_of(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => hidden_in(text),
        DeValue::Array(items) => items.iter().find_map(|item| hidden_of(item.get_ref())),
        DeValue::Table(table) => table.values().find_map(|item| hidden_of(item.get_ref())),
        _ => None,
    }
}

/// A value that is secret, or that a secret may have been written into by mistake: no error quotes it.
pub trait Unquoted: DeserializeOwned {
    /// What TOML calls such a value.
    const KIND: &'static str = "string";
    /// Whether it may have several lines, and any character between them. Its parser then keeps none of these.
    const IS_PEM: bool = false;
}

impl Unquoted for i64 {
    const KIND: &'static str = "integer";
}

/// How a value is treated whose type says nothing of it.
#[derive(Clone, Copy)]
struct Rules {
    unquoted: Option<&'static str>,
    is_pem: bool,
}

const QUOTED: Rules = Rules { unquoted: None, is_pem: false };

fn rules<T: Unquoted>() -> Rules {
    Rules { unquoted: Some(T::KIND), is_pem: T::IS_PEM }
}

/// The keys of a TOML text's root. The parser stops at some mistakes, so the text above the first table and the head
/// of each table are parsed one by one.
pub fn top_keys(text: &str) -> BTreeSet<String> {
    let (top, tables) = text.split_at(text.find("\n[").unwrap_or(text.len()));
    let heads = tables.lines().filter(|line| line.starts_with('['));
    let tables = [top].into_iter().chain(heads).map(|part| DeTable::parse_recoverable(part).0);
    tables.flat_map(Spanned::into_inner).map(|(key, _)| key.into_inner().into()).collect()
}

/// One table of a file: every key is read once, and [`Section::finish`] names those that were not read.
pub struct Section<'a, 'i> {
    path: String,
    span: Range<usize>,
    table: &'a DeTable<'i>,
    asked: BTreeSet<String>,
    findings: &'a Findings,
}

impl<'a, 'i> Section<'a, 'i> {
    fn new(path: String, span: Range<usize>, table: &'a DeTable<'i>, findings: &'a Findings) -> Self {
        Self { path, span, table, asked: BTreeSet::new(), findings }
    }

    /// The dotted path of `key` in the file.
    pub fn path_of(&self, key: &str) -> String {
        if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }
    }

    /// Where the value of `key` stands, or the table itself where the key is missing.
    pub fn span_of(&self, key: &str) -> Range<usize> {
        self.table.get(key).map_or_else(|| self.span(), Spanned::span)
    }

    pub fn span(&self) -> Range<usize> {
        self.span.clone()
    }

    pub fn has(&self, key: &str) -> bool {
        self.table.contains_key(key)
    }

    /// The keys in the order of the file.
    pub fn keys(&self) -> Vec<String> {
        let mut keys: Vec<_> = self.table.keys().collect();
        keys.sort_by_key(|k| k.span().start);
        keys.into_iter().map(|k| k.get_ref().to_string()).collect()
    }

    pub fn findings(&self) -> &'a Findings {
        self.findings
    }

    pub fn error(&self, key: &str, message: impl Into<String>, remedy: impl Into<String>) {
        self.findings.error_at(&self.path_of(key), self.span_of(key), message, remedy);
    }

    /// Records an error that stays an error for a lenient reader.
    pub fn malformed(&self, key: &str, message: impl Into<String>, remedy: impl Into<String>) {
        self.findings.malformed_at(&self.path_of(key), self.span_of(key), message, remedy);
    }

    pub fn warning(&self, key: &str, message: impl Into<String>, remedy: impl Into<String>) {
        self.findings.warning_at(&self.path_of(key), self.span_of(key), message, remedy);
    }

    fn value(&mut self, key: &str) -> Option<&'a Spanned<DeValue<'i>>> {
        self.asked.insert(key.to_owned());
        self.table.get(key)
    }

    /// A key that must be there. `None` means that a problem was recorded.
    pub fn required<T: DeserializeOwned>(&mut self, key: &str, remedy: &str) -> Option<T> {
        self.needed(key, remedy)?;
        self.take(key, remedy, QUOTED)
    }

    /// A key that may be missing. A wrong value is a problem all the same.
    pub fn optional<T: DeserializeOwned>(&mut self, key: &str, remedy: &str) -> Option<T> {
        self.take(key, remedy, QUOTED)
    }

    /// As [`Section::required`], for secrets: the problem never quotes the value.
    pub fn required_secret<T: Unquoted>(&mut self, key: &str, remedy: &str) -> Option<T> {
        self.needed(key, remedy)?;
        self.take(key, remedy, rules::<T>())
    }

    /// As [`Section::optional`], for secrets.
    pub fn optional_secret<T: Unquoted>(&mut self, key: &str, remedy: &str) -> Option<T> {
        self.take(key, remedy, rules::<T>())
    }

    fn missing(&self, key: &str, remedy: &str) {
        self.findings.structural(Reason::MissingKey, &self.path_of(key), self.span(), "missing", remedy);
    }

    fn needed(&mut self, key: &str, remedy: &str) -> Option<()> {
        if self.value(key).is_none() {
            self.missing(key, remedy);
            return None;
        }
        Some(())
    }

    fn take<T: DeserializeOwned>(&mut self, key: &str, remedy: &str, rules: Rules) -> Option<T> {
        let value = self.value(key)?;
        if let Some(found) = hidden_of(value.get_ref()).filter(|_| !rules.is_pem) {
            let remedy = "retype the value on one line; such characters often come from pasted text";
            self.malformed(key, format!("contains {found}"), remedy);
            return None;
        }
        let error = match T::deserialize(value.clone().into_deserializer()) {
            Ok(value) => return Some(value),
            Err(error) => error,
        };
        let span = error.span().unwrap_or_else(|| value.span());
        let kind = value.get_ref().type_str();
        let message = match rules.unquoted {
            // The parser of TOML would quote the value here.
            Some(wanted) if wanted != kind => format!("must be of type {wanted}, not {kind}"),
            _ => error.message().to_owned(),
        };
        let hint = match value.get_ref().as_str() {
            Some(word) if rules.unquoted.is_none() => {
                suggest::hint(word, suggest::variants::<T>(word).iter().copied())
            }
            _ => String::new(),
        };
        self.findings.malformed_at(&self.path_of(key), span, message, format!("{hint}{remedy}"));
        None
    }

    /// A table that must be there.
    pub fn required_section(&mut self, key: &str, remedy: &str) -> Option<Section<'a, 'i>> {
        if self.value(key).is_none() {
            self.missing(key, remedy);
            return None;
        }
        self.section(key)
    }

    /// A table that may be missing.
    pub fn section(&mut self, key: &str) -> Option<Section<'a, 'i>> {
        let value = self.value(key)?;
        self.as_section(self.path_of(key), value)
    }

    /// An array of tables that may be missing.
    pub fn sections(&mut self, key: &str) -> Vec<Section<'a, 'i>> {
        let Some(value) = self.value(key) else { return Vec::new() };
        let Some(array) = value.get_ref().as_array() else {
            self.malformed(
                key,
                format!("must be an array of tables, not {}", value.get_ref().type_str()),
                format!("write [[{}]]", self.path_of(key)),
            );
            return Vec::new();
        };
        array
            .iter()
            .enumerate()
            .filter_map(|(n, item)| self.as_section(format!("{}[{n}]", self.path_of(key)), item))
            .collect()
    }

    fn as_section(&self, path: String, value: &'a Spanned<DeValue<'i>>) -> Option<Section<'a, 'i>> {
        match value.get_ref() {
            DeValue::Table(table) => Some(Section::new(path, value.span(), table, self.findings)),
            other => {
                self.findings.malformed_at(
                    &path,
                    value.span(),
                    format!("{NOT_A_TABLE}, not {}", other.type_str()),
                    format!("write [{path}]"),
                );
                None
            }
        }
    }

    /// Reports every key that was not read.
    pub fn finish(&mut self) {
        for (key, _) in self.table {
            if self.asked.contains(key.get_ref().as_ref()) {
                continue;
            }
            let remedy = match suggest::nearest(key.get_ref(), self.asked.iter().map(String::as_str)) {
                Some(known) => format!("did you mean `{known}`?"),
                None => {
                    format!("valid keys here: {}", self.asked.iter().cloned().collect::<Vec<_>>().join(", "))
                }
            };
            self.findings.structural(
                Reason::UnknownKey,
                &self.path_of(key.get_ref()),
                key.span(),
                "unknown key",
                &remedy,
            );
        }
    }
}
