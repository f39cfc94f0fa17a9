//! JSON Schemas of the cluster file and the role file, in the dialect that the editors' TOML extensions read
//! (draft 7, <https://json-schema.org/draft-07>), without references to other schemas.

use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform};
use schemars::{JsonSchema, Schema};
use serde_json::{Map, Value, json};

use super::Draft;
use model::role::RoleFile;

/// The name of the schema that `kindling new` writes next to cluster.toml.
pub const FILE: &str = "cluster.schema.json";

/// Returns the content of [`FILE`].
pub fn cluster_text() -> String {
    format!("{:#}\n", cluster())
}

pub fn cluster() -> Value {
    of::<Draft>()
}

pub fn role() -> Value {
    of::<RoleFile>()
}

fn of<T: JsonSchema>() -> Value {
    let settings = SchemaSettings::draft07().with(|settings| settings.inline_subschemas = true);
    let mut schema = settings.into_generator().into_root_schema_for::<T>();
    RecursiveTransform(tidy).transform(&mut schema);
    schema.into()
}

/// Removes from a schema what TOML does not have and what only matters to Rust.
fn tidy(schema: &mut Schema) {
    let Some(object) = schema.as_object_mut() else { return };
    without_null(object);
    if let Some(Value::String(format)) = object.get("format")
        && format.trim_start_matches('u').starts_with("int")
    {
        object.remove("format");
    }
    if object.get("pattern").is_some_and(|pattern| pattern == "") {
        object.remove("pattern");
    }
    words(object);
    if let Some(page) = object.get("x-source").and_then(Value::as_str).and_then(link) {
        let links = json!({ "key": page });
        object.entry("x-taplo").or_insert_with(|| json!({}))["links"] = links;
    }
    for text in ["description", "x-default"] {
        if let Some(Value::String(text)) = object.get_mut(text) {
            *text = unwrapped(text);
        }
    }
}

/// Removes null, which TOML does not have: an optional key is left out.
fn without_null(object: &mut Map<String, Value>) {
    let null = json!({ "type": "null" });
    if let Some(Value::Array(types)) = object.get_mut("type") {
        types.retain(|name| name != "null");
        if let [one] = &types[..] {
            object["type"] = one.clone();
        }
    }
    if let Some(Value::Array(values)) = object.get_mut("enum") {
        values.retain(|value| !value.is_null());
    }
    if let Some(Value::Array(options)) = object.get_mut("anyOf") {
        options.retain(|option| *option != null);
        if let [Value::Object(one)] = &options[..] {
            let one = one.clone();
            object.remove("anyOf");
            for (key, value) in one {
                object.entry(key).or_insert(value);
            }
        }
    }
}

/// Turns documented variants into an `enum`, which all editors and validators support, and stores their descriptions in
/// the keys that Taplo and VS Code read.
fn words(object: &mut Map<String, Value>) {
    let Some(Value::Array(options)) = object.get("oneOf") else { return };
    let (mut words, mut meanings) = (Vec::new(), Vec::new());
    for option in options {
        let meaning = unwrapped(option["description"].as_str().unwrap_or_default());
        // Words without a meaning are in one `enum` together.
        let list =
            option.get("const").map(std::slice::from_ref).or(option["enum"].as_array().map(Vec::as_slice));
        let Some(list) = list else { return };
        meanings.extend(list.iter().map(|_| meaning.clone()));
        words.extend_from_slice(list);
    }
    object.remove("oneOf");
    object.insert("type".into(), "string".into());
    object.insert("enum".into(), words.into());
    object.insert("enumDescriptions".into(), meanings.clone().into());
    object.insert("x-taplo".into(), json!({ "docs": { "enumValues": meanings } }));
}

/// The page that an editor opens for a key.
fn link(source: &str) -> Option<&str> {
    source.split_whitespace().find(|word| word.starts_with("https://"))
}

/// A comment without the line breaks of the source code; paragraphs stay.
fn unwrapped(text: &str) -> String {
    text.split("\n\n").map(|paragraph| paragraph.replace('\n', " ")).collect::<Vec<_>>().join("\n\n")
}
