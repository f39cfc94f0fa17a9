//! Splits a manifest into its documents and objects, as kubectl does (k8s.io/apimachinery/pkg/util/yaml).

use std::borrow::Cow;
use std::rc::Rc;

use serde::de::IgnoredAny;

use crate::text::hidden::BYTE_ORDER_MARK;
use crate::text::yaml::tree::{Node, Reader, TreeError};

const SEPARATOR: &str = "---";

pub struct Document<'t> {
    /// The document's YAML, without a separator. A JSON value is also valid YAML.
    pub text: Cow<'t, str>,
    /// The line of the file at which `text` starts.
    pub line: usize,
    pub root: Rc<Node>,
}

pub struct Object<'d> {
    pub node: &'d Node,
    pub api_version: Option<&'d str>,
    pub kind: Option<&'d str>,
}

/// Parses one document at a time, and skips the empty ones.
pub fn parse(text: &str) -> impl Iterator<Item = Result<Document<'_>, TreeError>> {
    let mut reader = Reader::default();
    let parts: Box<dyn Iterator<Item = _>> =
        if is_json(text) { Box::new(json_values(text)) } else { Box::new(yaml_documents(text)) };
    let mut counted = (0, 1);
    parts.filter_map(move |(offset, part): (usize, Cow<'_, str>)| {
        let line = counted.1 + text[counted.0..offset].matches('\n').count();
        counted = (offset, line);
        let root = reader.document(&part, line).transpose()?;
        Some(root.map(|root| Document { text: part, line, root }))
    })
}

fn is_json(text: &str) -> bool {
    text.trim_start().starts_with('{')
        && serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>().all(|it| it.is_ok())
}

fn json_values(text: &str) -> impl Iterator<Item = (usize, Cow<'_, str>)> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    std::iter::from_fn(move || {
        let start = text.len() - text[values.byte_offset()..].trim_start().len();
        values.next()?.ok()?;
        Some((start, without_surrogates(&text[start..values.byte_offset()])))
    })
}

/// JSON escapes a character beyond U+FFFF as two surrogates, which YAML rejects.
fn without_surrogates(json: &str) -> Cow<'_, str> {
    const PAIR_BYTES: usize = r"\ud83d\ude00".len();
    let (mut yaml, mut rest) = (String::new(), json);
    while let Some(at) = rest.find('\\') {
        let pair =
            rest.get(at..at + PAIR_BYTES).filter(|it| it.starts_with(r"\ud") || it.starts_with(r"\uD"));
        let decoded = pair.and_then(|it| serde_json::from_str::<char>(&format!("\"{it}\"")).ok());
        yaml.push_str(&rest[..if decoded.is_some() { at } else { at + 2 }]);
        yaml.extend(decoded);
        rest = &rest[at + if decoded.is_some() { PAIR_BYTES } else { 2 }..];
    }
    if yaml.is_empty() { json.into() } else { (yaml + rest).into() }
}

fn yaml_documents(text: &str) -> impl Iterator<Item = (usize, Cow<'_, str>)> {
    let is_separator = |line: &str| {
        line.strip_prefix(SEPARATOR)
            .map(str::trim)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('#'))
    };
    let (mut lines, mut offset) = (text.split_inclusive('\n'), 0);
    std::iter::from_fn(move || {
        let (start, mut end) = (offset, offset);
        for line in lines.by_ref() {
            offset += line.len();
            if is_separator(line) {
                break;
            }
            end = offset;
        }
        (start < offset).then(|| (start, text[start..end].trim_start_matches(BYTE_ORDER_MARK).into()))
    })
}

impl Document<'_> {
    /// Returns the document's object, or the items of its list. The items of a typed list may omit their type.
    pub fn objects(&self) -> Vec<Object<'_>> {
        let (api_version, kind) = (self.root.at(&["apiVersion"]), self.root.at(&["kind"]));
        let Some(items) = self.root.get("items") else {
            return vec![Object { node: &self.root, api_version, kind }];
        };
        let item_kind = kind.and_then(|it| it.strip_suffix("List")).filter(|it| !it.is_empty());
        let object = |node| match (Node::at(node, &["apiVersion"]), node.at(&["kind"])) {
            (None, None) if item_kind.is_some() => Object { node, api_version, kind: item_kind },
            (api_version, kind) => Object { node, api_version, kind },
        };
        items.items().iter().map(|node| object(node)).collect()
    }

    /// Returns the line of the file that has this byte of the document.
    pub fn line_of(&self, offset: usize) -> usize {
        self.line + self.text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
    }
}

impl Object<'_> {
    pub fn name(&self) -> Option<&str> {
        self.node.at(&["metadata", "name"])
    }

    pub fn namespace(&self) -> Option<&str> {
        self.node.at(&["metadata", "namespace"]).filter(|it| !it.is_empty())
    }
}
