//! The cluster file that `kindling new` begins with has every key, with the words of `kindling explain`.

use std::fmt::Write;

use workstation::reference::{Key, Kind};

const HEAD: &str = "\
# This file describes one cluster and contains no secrets. A commented-out key (`#key = value`) shows its default value, or
# an example if the comment above it states the default. Run `kindling explain KEY` for details, `kindling check` to validate
# the file, and `kindling render` to generate a seed for each node.

";

/// The first nodes, and the head of one with every key.
const NODES: &str = "\
cp1 = { role = \"control-plane\", address = \"10.0.0.11/24\" }
cp2 = { role = \"control-plane\", address = \"10.0.0.12/24\" }
cp3 = { role = \"control-plane\", address = \"10.0.0.13/24\" }
w1  = { role = \"worker\", address = \"10.0.0.21/24\" }

# A node can also be written as a separate table; this example shows every key
#[nodes.cp4]
";

/// Keys that a cluster can do without, and this one has.
const CHOSEN: [&str; 5] =
    ["security.profile", "endpoint.host", "endpoint.proxy", "endpoint.vip", "network.dns"];

/// The text of agent/workstation/src/project/cluster_file/template.toml.
pub fn template() -> String {
    let mut text = HEAD.to_owned();
    let mut is_in_use = true;
    for key in workstation::reference::keys() {
        let is_entry = key.key.starts_with("nodes.*");
        if key.key == "nodes.*" {
            text.push_str(NODES);
        } else if key.key == "pools.*" {
            text.push_str("#[pools.large]\n");
        } else if key.table {
            is_in_use = key.required || key.key == "security";
            let head = if key.kind == Kind::ListOfTables {
                format!("[[{}]]", key.key.replace("nodes.*", "nodes.cp4").replace('*', "large"))
            } else {
                format!("[{}]", key.key)
            };
            text.push('\n');
            line(&mut text, key.summary(), &head, is_in_use);
        } else {
            let value = value(&key);
            let is_chosen = key.required || CHOSEN.contains(&key.key.as_str());
            let assignment = format!("{} = {value}", key.name());
            line(&mut text, &comment(&key, &value), &assignment, is_in_use && is_chosen && !is_entry);
        }
    }
    text
}

fn line(text: &mut String, comment: &str, code: &str, is_in_use: bool) {
    let mark = if is_in_use { "" } else { "#" };
    let _ = writeln!(text, "# {comment}\n{mark}{code}");
}

/// Defaults that do not show how the key is written.
const EMPTY: [&str; 2] = ["{}", "[]"];

/// The default if it is a value that says something, or else the example.
fn value(key: &Key) -> String {
    let default = key.default.clone().filter(|default| {
        default != "false" && !CHOSEN.contains(&key.key.as_str()) && !EMPTY.contains(&default.as_str())
    });
    if let Some(default) = default.filter(|default| default.parse::<toml::Value>().is_ok()) {
        return default;
    }
    let example: toml::Table = key.example.as_deref().unwrap_or_default().parse().expect("TOML");
    let mut value = toml::Value::Table(example);
    for part in key.key.split('.') {
        let (name, is_list) = part.strip_suffix("[]").map_or((part, false), |name| (name, true));
        let table = value.as_table().expect("a table");
        let inner = if name == "*" { table.values().next() } else { table.get(name) };
        let Some(inner) = inner else { return "\"...\"".to_owned() };
        value = if is_list { inner[0].clone() } else { inner.clone() };
    }
    value.to_string()
}

fn comment(key: &Key, value: &str) -> String {
    let mut text = key.summary().to_owned();
    if key.kind == Kind::Word {
        let words: Vec<&str> = key.values.iter().map(|word| word.value.as_str()).collect();
        let _ = write!(text, ": {}", words.join(", "));
    }
    match key.default.as_deref() {
        Some(default) if default == value => {}
        Some(default) if EMPTY.contains(&default) => text.push_str("; default: none"),
        Some(default) => {
            let _ = write!(text, "; default: {default}");
        }
        None => {}
    }
    text
}

#[test]
fn the_template_is_toml_with_all_its_keys_in_use() {
    let text = template();
    let keys =
        text.lines().map(|line| line.strip_prefix('#').filter(|key| !key.starts_with(' ')).unwrap_or(line));
    let whole = keys.collect::<Vec<_>>().join("\n");
    whole.parse::<toml::Table>().unwrap_or_else(|error| panic!("{error}\n{whole}"));
}
