//! `kindling explain`, as text.

use std::fmt::Write;

use super::keys::{Key, Kind};
use model::error::{Diagnostic, Exit};
use model::text::suggest;

#[derive(Debug, thiserror::Error)]
#[error("unknown cluster.toml key `{name}`")]
pub struct UnknownKey {
    name: String,
    remedy: String,
}

impl Diagnostic for UnknownKey {
    fn remedy(&self) -> Option<String> {
        Some(self.remedy.clone())
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

/// Finds the key with this path, or every key whose last part is `name`. Error messages have paths with a node's name
/// or an element's number, which match `*` and `[]`.
pub fn find<'k>(all: &'k [Key], name: &str) -> Result<Vec<&'k Key>, UnknownKey> {
    let wanted = parts(name);
    if let Some(key) = all.iter().find(|key| same(&parts(&key.key), &wanted)) {
        return Ok(vec![key]);
    }
    let ends: Vec<&Key> = all.iter().filter(|key| key.parent() != "" && key.name() == name).collect();
    if !ends.is_empty() {
        return Ok(ends);
    }
    // An entry that the operator names, such as a label.
    if let Some(key) = all.iter().find(|key| {
        key.kind == Kind::Table && !key.table && same(&parts(&key.key), &wanted[..wanted.len() - 1])
    }) {
        return Ok(vec![key]);
    }
    let known = all.iter().map(|key| key.key.as_str()).chain(all.iter().map(Key::name));
    let partial =
        all.iter().filter(|key| name.len() > 2 && key.name().contains(name)).map(|key| key.key.clone());
    let is_word = |word: &str| word.trim_end_matches('s').eq_ignore_ascii_case(name.trim_end_matches('s'));
    let described = all
        .iter()
        .filter(|key| name.len() > 2 && key.summary().split(|it: char| !it.is_alphanumeric()).any(is_word));
    let described = Vec::from_iter(described.map(|key| key.key.clone()));
    let hint = match Vec::from_iter(partial) {
        partial if partial.is_empty() && described.is_empty() => suggest::hint(name, known),
        partial if partial.is_empty() => {
            format!("these keys are about `{name}`: {}; ", model::text::output::short_list(&described))
        }
        partial => format!("these keys contain `{name}`: {}; ", model::text::output::short_list(&partial)),
    };
    let remedy = format!("{hint}run `kindling explain` to list all keys");
    Err(UnknownKey { name: name.to_owned(), remedy })
}

/// The parts of a path: `registries[0].host` has `registries` and `host`.
fn parts(key: &str) -> Vec<&str> {
    key.split('.').map(|part| part.split_once('[').map_or(part, |(name, _)| name)).collect()
}

fn same(known: &[&str], wanted: &[&str]) -> bool {
    known.len() == wanted.len()
        && known.iter().zip(wanted).all(|(known, part)| known == part || *known == "*")
}

/// One line for each key.
pub fn list(keys: &[&Key]) -> String {
    let width = keys.iter().map(|key| key.key.len()).max().unwrap_or(0);
    let mut text = String::new();
    for key in keys {
        let must = if key.required { " (required)" } else { "" };
        let _ = writeln!(text, "{:width$}  {}{must}", key.key, key.summary());
    }
    text
}

/// The full description of each chosen key, with a list of the keys in a table.
pub fn text(all: &[Key], chosen: &[&Key]) -> String {
    chosen.iter().map(|key| one(all, key)).collect::<Vec<_>>().join("\n")
}

fn one(all: &[Key], key: &Key) -> String {
    let mut text = format!("{}\n", key.key);
    let mut field = |name: &str, value: &str| {
        let _ = writeln!(text, "  {:9}{value}", format!("{name}:"));
    };
    let kind = match &key.limits {
        Some(limits) => format!("{}, {limits}", key.kind),
        None => key.kind.to_string(),
    };
    field("type", &kind);
    match &key.default {
        _ if key.required => field("default", "none (required)"),
        Some(default) => field("default", default),
        None => {}
    }
    if let Some(pattern) = &key.pattern {
        field("pattern", pattern);
    }
    for paragraph in key.description.split("\n\n") {
        let _ = write!(text, "\n{}", wrapped(paragraph, "  "));
    }
    if !key.values.is_empty() {
        text.push_str(if key.kind == Kind::Table { "\n  keys:\n" } else { "\n  values:\n" });
        for value in &key.values {
            let _ = write!(text, "    {}\n{}", value.value, wrapped(&value.meaning, "      "));
        }
    }
    let within: Vec<&Key> = all
        .iter()
        .filter(|other| {
            other.parent().trim_end_matches("[]") == key.key || other.parent() == format!("{}.*", key.key)
        })
        .collect();
    if key.table && !within.is_empty() {
        text.push_str("\n  keys:\n");
        for line in list(&within).lines() {
            let _ = writeln!(text, "    {line}");
        }
    }
    if let Some(example) = &key.example {
        text.push_str("\n  example:\n");
        for line in example.lines() {
            let _ = writeln!(text, "    {line}");
        }
    }
    if let Some(source) = &key.source {
        let _ = write!(text, "\n  source: {source}\n");
    }
    text
}

/// Wraps text at 80 characters, unless a word is longer.
fn wrapped(text: &str, indent: &str) -> String {
    let mut lines = String::new();
    let mut line = String::new();
    for word in text.split_whitespace() {
        if !line.is_empty() && indent.len() + line.chars().count() + 1 + word.chars().count() > 80 {
            let _ = writeln!(lines, "{indent}{line}");
            line.clear();
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(word);
    }
    let _ = writeln!(lines, "{indent}{line}");
    lines
}
