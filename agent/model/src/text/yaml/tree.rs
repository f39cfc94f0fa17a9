//! Parses YAML documents into trees with positions, within limits on nesting and on the expansion of aliases.
//!
//! An alias shares its anchor's node, and the parser stops at the first event beyond a limit.

use std::collections::BTreeMap;
use std::io::Read;
use std::ops::Range;
use std::rc::Rc;

use libyaml_safer::{Event, EventData, MappingStyle, Parser, ScalarStyle};

use crate::text::hidden::BYTE_ORDER_MARK;

pub const MAX_DEPTH: usize = 100;
pub const MAX_ANCHORS: usize = 100_000;
/// These two limits apply to a whole file, with its aliases expanded.
pub const MAX_VALUES: usize = 1_000_000;
pub const MAX_EXPANDED_BYTES: usize = 16 << 20;

const MERGE_KEY: &str = "<<";
/// libyaml-safer 0.3.0 panics if a block scalar's last line has no line break. This line break is added instead of `\n`,
/// because it stays recognizable in the scalar's value.
const ADDED_BREAK: &str = "\u{2028}";

/// The message continues a sentence that starts with the file's name. It quotes nothing, because the text may have secrets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{cause} at line {line}")]
pub struct TreeError {
    pub line: usize,
    pub cause: String,
}

#[derive(Debug)]
pub enum Node {
    /// `span` has the byte offsets in the document. `text` is `None` for null.
    Scalar {
        text: Option<Box<str>>,
        span: Range<u32>,
    },
    Sequence(Box<[Rc<Node>]>),
    /// `entries` alternates between keys and values.
    Mapping {
        entries: Box<[Rc<Node>]>,
        is_flow: bool,
    },
}

impl Node {
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Scalar { text, .. } => text.as_deref(),
            _ => None,
        }
    }

    pub fn items(&self) -> &[Rc<Self>] {
        match self {
            Self::Sequence(items) => items,
            _ => &[],
        }
    }

    /// Returns the mapping's own keys and values, without resolving merge keys.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = (&Self, &Self)> {
        let entries = if let Self::Mapping { entries, .. } = self { &entries[..] } else { &[] };
        entries.as_chunks().0.iter().map(|[key, value]| (&**key, &**value))
    }

    /// Like kubectl, lets the last entry win, whether it has the key itself or merges it.
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.entries().rev().find_map(|(name, value)| match name.text()? {
            MERGE_KEY => value.get(key).or_else(|| value.items().iter().find_map(|it| it.get(key))),
            name => (name == key).then_some(value),
        })
    }

    /// Returns the text at a path of keys.
    pub fn at(&self, path: &[&str]) -> Option<&str> {
        path.iter().try_fold(self, |node, key| node.get(key))?.text()
    }

    /// Returns the first key of this mapping that repeats an earlier one.
    pub fn duplicate_key(&self) -> Option<&Self> {
        let mut seen = std::collections::BTreeSet::new();
        self.entries()
            .map(|(key, _)| key)
            .find(|key| key.text().is_some_and(|it| it != MERGE_KEY && !seen.insert(it)))
    }

    pub fn span(&self) -> Option<Range<usize>> {
        let Self::Scalar { span, .. } = self else { return None };
        Some(span.start as usize..span.end as usize)
    }
}

/// The size of a node, or of all that has been parsed, with aliases expanded.
#[derive(Debug, Clone, Copy, Default)]
struct Size {
    values: usize,
    bytes: usize,
    depth: usize,
}

/// A sequence or a mapping that has not ended yet.
struct Open {
    anchor: Option<String>,
    style: Option<MappingStyle>,
    children: Vec<Rc<Node>>,
    /// The total at the start of the node, and the depth of its deepest child.
    start: Size,
}

/// Parses the documents of one file.
#[derive(Default)]
pub struct Reader {
    total: Size,
    /// Whether nodes are dropped instead of added to their parents.
    only_counts: bool,
    open: Vec<Open>,
    anchors: BTreeMap<String, (Rc<Node>, Size)>,
}

impl Reader {
    /// Parses the only document in `text`, which starts at the line `first_line`. Returns `None` if it is empty or null.
    pub fn document(&mut self, text: &str, first_line: usize) -> Result<Option<Rc<Node>>, TreeError> {
        // A tree needs far more memory than its text, so a large document must first pass the limits without one.
        if text.len() > MAX_VALUES {
            Self { total: self.total, only_counts: true, ..Self::default() }.parse(text, first_line)?;
        }
        self.parse(text, first_line)
    }

    fn parse(&mut self, text: &str, first_line: usize) -> Result<Option<Rc<Node>>, TreeError> {
        self.open.clear();
        self.anchors.clear();
        // The parser skips a byte order mark, and counts its offsets from there.
        let parsed = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text).len() as u64;
        let mut parser = Parser::new();
        parser
            .set_input(text.as_bytes().chain(if text.ends_with('\n') { "" } else { ADDED_BREAK }.as_bytes()));
        let mut root = None;
        for event in parser {
            let mut event = event.map_err(|error| TreeError {
                line: first_line
                    + error
                        .problem_mark()
                        .map_or(0, |mark| mark.line as usize - usize::from(mark.index > parsed)),
                cause: format!(
                    "has invalid YAML ({})",
                    Vec::from_iter(error.context().into_iter().chain([error.problem()])).join(": ")
                ),
            })?;
            if event.end_mark.index > parsed
                && let EventData::Scalar { value, .. } = &mut event.data
            {
                value.truncate(value.strip_suffix(ADDED_BREAK).unwrap_or(value).len());
            }
            for mark in [&mut event.start_mark, &mut event.end_mark] {
                mark.index = mark.index.min(parsed) + (text.len() as u64 - parsed);
            }
            let line = first_line + event.start_mark.line as usize;
            let node = self.read(event).map_err(|cause| TreeError { line, cause })?;
            if let Some(node) = node.filter(|it| !matches!(**it, Node::Scalar { text: None, .. }))
                && root.replace(node).is_some()
            {
                return Err(TreeError {
                    line,
                    cause: "has a second document, without a line that has only `---`, which ends".into(),
                });
            }
        }
        Ok(root)
    }

    /// Returns the root node once it is complete.
    fn read(&mut self, Event { data, start_mark, end_mark, .. }: Event) -> Result<Option<Rc<Node>>, String> {
        let (node, size, anchor) = match data {
            EventData::SequenceStart { anchor, .. } => return self.start(anchor, None),
            EventData::MappingStart { anchor, style, .. } => return self.start(anchor, Some(style)),
            EventData::SequenceEnd | EventData::MappingEnd => {
                let Open { anchor, style, children, start } =
                    self.open.pop().expect("the parser pairs its events");
                let node = match style {
                    Some(style) => {
                        Node::Mapping { entries: children.into(), is_flow: style == MappingStyle::Flow }
                    }
                    None => Node::Sequence(children.into()),
                };
                let (values, bytes) = (self.total.values - start.values, self.total.bytes - start.bytes);
                (Rc::new(node), Size { values, bytes, depth: start.depth + 1 }, anchor)
            }
            EventData::Scalar { anchor, value, style, .. } => {
                let size = self.count(Size { values: 1, bytes: value.len(), depth: 0 })?;
                let is_null =
                    style == ScalarStyle::Plain && matches!(&*value, "" | "~" | "null" | "Null" | "NULL");
                let span = start_mark.index as u32..end_mark.index as u32;
                (Rc::new(Node::Scalar { text: (!is_null).then(|| value.into()), span }), size, anchor)
            }
            EventData::Alias { anchor } => {
                let (node, size) = self
                    .anchors
                    .get(&anchor)
                    .cloned()
                    .ok_or("has an alias without an earlier anchor in its document")?;
                (node, self.count(size)?, None)
            }
            _ => return Ok(None),
        };
        self.anchors.extend(anchor.map(|name| (name, (node.clone(), size))));
        let Some(parent) = self.open.last_mut() else { return Ok(Some(node)) };
        parent.start.depth = parent.start.depth.max(size.depth);
        parent.children.extend((!self.only_counts).then_some(node));
        Ok(None)
    }

    fn start(
        &mut self,
        anchor: Option<String>,
        style: Option<MappingStyle>,
    ) -> Result<Option<Rc<Node>>, String> {
        let start = self.total;
        self.count(Size { values: 1, bytes: 0, depth: 1 })?;
        self.open.push(Open { anchor, style, children: Vec::new(), start });
        Ok(None)
    }

    fn count(&mut self, size: Size) -> Result<Size, String> {
        self.total.values += size.values;
        self.total.bytes += size.bytes;
        if self.open.len() + size.depth > MAX_DEPTH {
            Err(format!("exceeds the limit of {MAX_DEPTH} levels of nesting"))
        } else if self.anchors.len() > MAX_ANCHORS {
            Err(format!("exceeds the limit of {MAX_ANCHORS} anchors"))
        } else if self.total.values > MAX_VALUES {
            Err(format!("exceeds the limit of {MAX_VALUES} keys and values, with aliases expanded,"))
        } else if self.total.bytes > MAX_EXPANDED_BYTES {
            Err(format!("exceeds the limit of {} MiB, with aliases expanded,", MAX_EXPANDED_BYTES >> 20))
        } else {
            Ok(size)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are those of PyYAML, which cloud-init uses.
    #[test]
    fn scalar_may_end_without_a_line_break() {
        for (text, value) in [
            ("a: |\n  x", "x"),
            ("a: |\n  x\n", "x\n"),
            ("a: |-\n  x", "x"),
            ("a: |+\n  x\n  ", "x\n"),
            ("a: |\n  x \n ", "x \n"),
            ("a: |\n  x\n   ", "x\n "),
            ("a: >\n  x\n  y", "x y"),
            ("a: |", ""),
            ("a: x", "x"),
            ("\u{feff}a: |\n  x", "x"),
        ] {
            let root = Reader::default().document(text, 1).unwrap().unwrap();
            assert_eq!(root.at(&["a"]), Some(value), "{text:?}");
            assert!(root.get("a").unwrap().span().unwrap().end <= text.len(), "{text:?}");
        }
        assert_eq!(Reader::default().document("a: b\nc: 'd", 1).unwrap_err().line, 2);
    }

    #[test]
    fn span_counts_a_byte_order_mark() {
        let text = "\u{feff}a: x\nb: y";
        let root = Reader::default().document(text, 1).unwrap().unwrap();
        assert_eq!(["a", "b"].map(|key| &text[root.get(key).unwrap().span().unwrap()]), ["x", "y"]);
    }
}
