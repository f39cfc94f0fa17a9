//! The fields in JSON Schemas: names, meanings and types.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};

use super::KubeletSettings;
use super::fields::{Field, fields};
use super::kind::{Entry, Kind};
use crate::role::types::{NEWEST_MINOR, OLDEST_KUBERNETES};

impl JsonSchema for KubeletSettings {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> Cow<'static, str> {
        "KubeletSettings".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "object", "propertyNames": { "enum": names() } })
    }
}

/// Adds the meaning of each field, for the documentation.
pub fn with_meanings(schema: &mut Schema) {
    with_types(schema);
    if let Some(table) = schema.get_mut("propertyNames") {
        table["enumDescriptions"] = names().into_iter().map(meaning).collect();
    }
}

/// Adds the types of the values, for editors. They are not `properties`, because each of those would be documented as
/// a key of Kindling.
pub fn with_types(schema: &mut Schema) {
    schema.insert("allOf".to_owned(), json!([{ "properties": properties("") }]));
}

fn names() -> Vec<&'static str> {
    let mut names: Vec<&str> = allowed().map(Field::top).collect();
    names.dedup();
    names
}

fn allowed() -> impl Iterator<Item = &'static Field> {
    fields().iter().filter(|field| field.kind != Kind::Owned)
}

/// A sentence about the values of a field.
fn meaning(name: &str) -> String {
    let parts: Vec<&Field> = allowed().filter(|field| field.top() == name).collect();
    let mut text = match parts[..] {
        [field] if field.path == name => field.kind.to_string(),
        _ => {
            let each = parts.iter().map(|field| {
                format!("{}, {}", field.path[name.len()..].trim_start_matches(['[', ']', '.']), field.kind)
            });
            let what =
                if parts[0].path[name.len()..].starts_with('[') { "a list of tables" } else { "a table" };
            format!("{what} with these fields: {}", each.collect::<Vec<_>>().join("; "))
        }
    };
    let field = parts[0];
    match (field.first > OLDEST_KUBERNETES.minor, field.last < NEWEST_MINOR) {
        (true, _) => text.push_str(&format!("; available since v1.{}", field.first)),
        (_, true) => text.push_str(&format!("; available up to v1.{}", field.last)),
        _ => {}
    }
    if let Some(gate) = &field.gate {
        text.push_str(&format!("; requires the feature gate {}", gate.name));
        if gate.on <= NEWEST_MINOR {
            text.push_str(&format!(", which is enabled by default since v1.{}", gate.on));
        }
    }
    let mut letters = text.chars();
    let first = letters.next().into_iter().flat_map(char::to_uppercase);
    first.chain(letters).chain(['.']).collect()
}

/// The types of the fields below a path, which has its dot at the end.
fn properties(path: &str) -> Map<String, Value> {
    let mut found = Map::new();
    for field in allowed().filter(|field| field.path.starts_with(path)) {
        let rest = &field.path[path.len()..];
        let name = rest.split(['.', '[']).next().unwrap_or(rest);
        let within = || json!({ "type": "object", "properties": properties(&format!("{path}{name}.")), "additionalProperties": false });
        let schema = match &rest[name.len()..] {
            "" => of_kind(&field.kind),
            rest if rest.starts_with('[') => {
                let items = json!({ "type": "object", "properties": properties(&format!("{path}{name}[].")), "additionalProperties": false });
                json!({ "type": "array", "items": items })
            }
            _ => within(),
        };
        found.insert(name.to_owned(), schema);
    }
    found
}

fn of_kind(kind: &Kind) -> Value {
    const TIME: &str = r"^(0|([0-9.]+(ns|us|µs|ms|s|m|h))+)$";
    const QUANTITY: &str = r"^[0-9.]+([numkMGTPE]|[KMGTPE]i|[eE][+-]?[0-9]+)?$";
    let list = |items: Value| json!({ "type": "array", "items": items });
    match kind {
        Kind::Owned => Value::Bool(false),
        Kind::Bool => json!({ "type": "boolean" }),
        Kind::Int(bounds) => json!({ "type": "integer", "minimum": bounds.start(), "maximum": bounds.end() }),
        Kind::Factor => json!({ "type": "number", "exclusiveMinimum": 0, "maximum": 1 }),
        Kind::Duration { .. } => json!({ "type": "string", "pattern": TIME }),
        Kind::Quantity => json!({ "type": "string", "pattern": QUANTITY }),
        Kind::Text => json!({ "type": "string", "minLength": 1 }),
        Kind::Word(words) => json!({ "type": "string", "enum": words }),
        Kind::Cpus => json!({ "type": "string", "pattern": r"^[0-9]+(-[0-9]+)?(,[0-9]+(-[0-9]+)?)*$" }),
        Kind::Ints => list(json!({ "type": "integer" })),
        Kind::Texts | Kind::Servers => list(json!({ "type": "string" })),
        Kind::Words(words) => list(json!({ "type": "string", "enum": words })),
        Kind::Map(entry) => {
            let of = match entry {
                Entry::Gate => json!({ "type": "boolean" }),
                Entry::Grace => json!({ "type": "string", "pattern": TIME }),
                Entry::Resource | Entry::Quantity => json!({ "type": "string", "pattern": QUANTITY }),
                Entry::Option | Entry::Threshold | Entry::Percent => json!({ "type": "string" }),
            };
            let mut schema = json!({ "type": "object", "additionalProperties": of });
            if !entry.keys().is_empty() {
                schema["propertyNames"] = json!({ "enum": entry.keys() });
            }
            schema
        }
    }
}
