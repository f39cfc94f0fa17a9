//! Documentation of the files and of the command line, made from the types that read the files and from the
//! parser itself, so that it cannot differ from them. The commands print, and return the exit code.

mod explain;
mod keys;
mod markdown;
pub mod schema;
pub mod shell;

use serde_json::Value;

pub use keys::{Key, Kind, Meaning, keys};
use model::status::exit;

/// The name of the schema that `kindling new` writes beside cluster.toml.
pub const SCHEMA_FILE: &str = "cluster.schema.json";

fn pretty(value: &impl serde::Serialize) -> String {
    serde_json::to_string_pretty(value).expect("help data serializes to JSON")
}

/// `kindling schema`.
pub fn print_schema(schema: &Value) -> u8 {
    println!("{}", pretty(schema));
    exit::DONE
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
pub fn explain(name: Option<&str>, json: bool, markdown: bool) -> u8 {
    if markdown {
        print!("{}", reference());
        return exit::DONE;
    }
    let all = keys();
    let chosen: Vec<&Key> = match name {
        None => all.iter().collect(),
        Some(name) => match explain::find(&all, name) {
            Ok(keys) => keys,
            Err(error) => {
                eprintln!("kindling: {error}");
                return exit::CONFIG;
            }
        },
    };
    match (json, name) {
        (true, _) => println!("{}", pretty(&chosen)),
        (false, None) => print!("{}", explain::list(&chosen)),
        (false, Some(_)) => print!("{}", explain::text(&all, &chosen)),
    }
    exit::DONE
}
