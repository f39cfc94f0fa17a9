//! Predicts which entries of a top-level list survive when cloud-init merges the parts (its `mergers` package).

use model::text::yaml::tree::Node;

/// How a part's list combines with the same list of the earlier parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Merge {
    Replace,
    /// The earlier list stays, and this part's list is dropped.
    Keep,
    Append,
    Prepend,
    /// Each entry replaces the earlier one at its index. Further entries are dropped.
    ByIndex,
    /// cloud-init drops all of the part, for this reason.
    Nothing(&'static str),
}

impl Merge {
    pub fn of(config: &Node, header: Option<&str>) -> Self {
        let own = match config.get("merge_how").or_else(|| config.get("merge_type")) {
            Some(Node::Mapping { .. }) => vec![None],
            Some(value) => {
                value.text().map_or_else(|| value.items().iter().map(|it| of_entry(it)).collect(), of_text)
            }
            None => Vec::new(),
        };
        let all = own.into_iter().chain(header.into_iter().flat_map(of_text));
        let Some(mergers) = Option::<Vec<_>>::from_iter(all.map(|it| it.and_then(known))) else {
            return Self::Nothing(
                "has an invalid merger: each must be `dict`, `list` or `str`, with parentheses or with `settings`",
            );
        };
        // The first merger for a type is used.
        let options = |name: &str| mergers.iter().find(|words| words[0] == name);
        let has =
            |name: &str, option: &str| options(name).is_some_and(|words| words.iter().any(|it| it == option));
        if mergers.is_empty() || has("dict", "replace") {
            Self::Replace
        } else if options("dict").is_none() {
            Self::Nothing("has no `dict` merger")
        } else if !(has("dict", "recurse_list") || has("dict", "recurse_array")) || options("list").is_none()
        {
            Self::Keep
        } else if has("list", "append") {
            Self::Append
        } else if has("list", "prepend") {
            Self::Prepend
        } else if has("list", "no_replace") && !has("list", "replace") {
            Self::Keep
        } else {
            Self::ByIndex
        }
    }

    /// Merges `new` into `list`, and returns the dropped entries. `list` is `None` if no earlier part has the key.
    pub fn apply<T>(self, list: &mut Option<Vec<T>>, mut new: Vec<T>) -> Vec<T> {
        match (self, list.as_mut()) {
            (Self::Nothing(_), _) | (Self::Keep, Some(_)) => new,
            (Self::Replace, _) | (_, None) => list.replace(new).unwrap_or_default(),
            (Self::Append | Self::Prepend, Some(old)) => {
                if self == Self::Prepend {
                    std::mem::swap(old, &mut new);
                }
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

/// The name of a merger, followed by its options.
type Merger = Vec<String>;

/// Returns the merger under its short name, if cloud-init has it.
fn known(mut merger: Merger) -> Option<Merger> {
    merger[0] = merger[0].strip_prefix("m_").unwrap_or(&merger[0]).to_owned();
    ["dict", "list", "str"].contains(&merger[0].as_str()).then_some(merger)
}

/// Parses `dict(a,b)+list(c)`. A merger with invalid syntax is `None`.
fn of_text(text: &str) -> Vec<Option<Merger>> {
    let parse = |merger: &str| {
        let merger = merger.to_lowercase().replace('-', "_");
        let (name, options) = merger.strip_suffix(')')?.split_once('(')?;
        Some([name].into_iter().chain(options.split(',').map(str::trim)).map(str::to_owned).collect())
    };
    text.split('+').map(str::trim).filter(|merger| !merger.is_empty()).map(parse).collect()
}

/// Parses `{name: NAME, settings: [OPTION]}` or `[NAME, OPTION]`.
fn of_entry(entry: &Node) -> Option<Merger> {
    let (name, options) = match entry.items() {
        [name, options @ ..] => (name.text()?, options),
        [] => (entry.at(&["name"])?, entry.get("settings")?.items()),
    };
    Some([name].into_iter().chain(options.iter().filter_map(|it| it.text())).map(str::to_owned).collect())
}
