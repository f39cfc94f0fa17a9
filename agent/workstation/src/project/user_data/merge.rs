//! Predicts which entries of a top-level list survive when cloud-init merges the parts (its `mergers` package).

use model::text::yaml::tree::Node;

/// How a part's list combines with the same list of the earlier parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Merge {
    Replace,
    /// The earlier list stays, and this part's list is dropped.
    Keep,
    Concatenate,
    /// Each entry replaces the earlier one at its index. Further entries are dropped.
    ByIndex,
    /// The part has no merger for mappings, so cloud-init drops all of it.
    Nothing,
}

impl Merge {
    pub fn of(config: &Node, header: Option<&str>) -> Self {
        let mut mergers = match config.get("merge_how").or_else(|| config.get("merge_type")) {
            Some(value) => {
                value.text().map_or_else(|| value.items().iter().map(|it| of_entry(it)).collect(), of_text)
            }
            None => Vec::new(),
        };
        mergers.extend(header.into_iter().flat_map(of_text));
        // The first merger for a type is used.
        let options = |name: &str| mergers.iter().find(|words| words[0] == name);
        let has =
            |name: &str, option: &str| options(name).is_some_and(|words| words.iter().any(|it| it == option));
        if mergers.is_empty() || has("dict", "replace") {
            Self::Replace
        } else if options("dict").is_none() {
            Self::Nothing
        } else if !(has("dict", "recurse_list") || has("dict", "recurse_array")) || options("list").is_none()
        {
            Self::Keep
        } else if has("list", "append") || has("list", "prepend") {
            Self::Concatenate
        } else if has("list", "no_replace") && !has("list", "replace") {
            Self::Keep
        } else {
            Self::ByIndex
        }
    }

    /// Merges `new` into `list`, and returns the dropped entries. `list` is `None` if no earlier part has the key.
    pub fn apply<T>(self, list: &mut Option<Vec<T>>, mut new: Vec<T>) -> Vec<T> {
        match (self, list.as_mut()) {
            (Self::Nothing, _) | (Self::Keep, Some(_)) => new,
            (Self::Replace, _) | (_, None) => list.replace(new).unwrap_or_default(),
            (Self::Concatenate, Some(old)) => {
                old.append(&mut new);
                new
            }
            (Self::ByIndex, Some(old)) => {
                old.iter_mut().zip(&mut new).for_each(|(old, new)| std::mem::swap(old, new));
                new
            }
        }
    }
}

/// Parses `dict(a,b)+list(c)` into the name and the options of each merger.
fn of_text(text: &str) -> Vec<Vec<String>> {
    let words = |merger: &str| {
        merger.split(['(', ',', ')']).map(|it| it.trim().to_lowercase().replace('-', "_")).collect()
    };
    text.split('+').filter(|merger| !merger.trim().is_empty()).map(words).collect()
}

/// Parses `{name: NAME, settings: [OPTION]}` or `[NAME, OPTION]`.
fn of_entry(entry: &Node) -> Vec<String> {
    let (name, options) = match entry.items() {
        [name, options @ ..] => (name.text(), options),
        [] => (entry.at(&["name"]), entry.get("settings").map_or(&[][..], Node::items)),
    };
    [name.unwrap_or_default()]
        .into_iter()
        .chain(options.iter().filter_map(|it| it.text()))
        .map(str::to_owned)
        .collect()
}
