//! Documentation of the files and of the command line, made from the types that read the files and from the
//! parser itself, so that it cannot differ from them.

mod explain;
mod keys;
mod markdown;
pub mod schema;
pub mod shell;

use serde_json::Value;

pub use keys::{Key, Kind, Meaning, keys};
use model::error::{CliResult, Exit};

/// The name of the schema that `kindling new` writes beside cluster.toml.
pub const SCHEMA_FILE: &str = "cluster.schema.json";

fn pretty(value: &impl serde::Serialize) -> String {
    serde_json::to_string_pretty(value).expect("help data serializes to JSON")
}

/// `kindling schema`.
pub fn print_schema(schema: &Value) -> CliResult {
    println!("{}", pretty(schema));
    Ok(Exit::Done)
}

/// The text of [`SCHEMA_FILE`].
pub fn schema_text() -> String {
    let schema: Value = schema::cluster();
    format!("{}\n", pretty(&schema))
}

/// The text of docs/cluster-file.md.
pub fn reference() -> String {
    markdown::reference(&keys())
}

/// `kindling explain`.
pub fn explain(name: Option<&str>, json: bool, markdown: bool) -> CliResult {
    if markdown {
        print!("{}", reference());
        return Ok(Exit::Done);
    }
    let all = keys();
    let chosen: Vec<&Key> = match name {
        None => all.iter().collect(),
        Some(name) => explain::find(&all, name)?,
    };
    match (json, name) {
        (true, _) => println!("{}", pretty(&chosen)),
        (false, None) => print!("{}", explain::list(&chosen)),
        (false, Some(_)) => print!("{}", explain::text(&all, &chosen)),
    }
    Ok(Exit::Done)
}
