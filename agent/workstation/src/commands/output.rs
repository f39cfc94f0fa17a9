//! Prints the results of one call to several nodes.

use serde::Serialize;
use serde_json::json;

use crate::client::node_api::NodeError;
use crate::client::node_api::results::{PerNode, entry};
use crate::console;
use model::error::Exit;

/// Prints the results as JSON, or prints `text` and then the errors. The exit code is a failure if any node failed.
pub fn print_results<T: Serialize>(
    results: &[PerNode<'_, T>],
    json: bool,
    text: impl FnOnce() -> String,
) -> Exit {
    let errors: Vec<&NodeError> = results.iter().filter_map(|(_, result)| result.as_ref().err()).collect();
    if json {
        println!("{:#}", json!({ "version": 1, "nodes": Vec::from_iter(results.iter().map(entry)) }));
    } else {
        print!("{}", text());
        // Consecutive errors with the same remedy share it.
        for (last, others) in errors.chunk_by(|a, b| a.remedy == b.remedy).filter_map(<[_]>::split_last) {
            others.iter().for_each(|error| eprintln!("kindling: {error}"));
            console::error(*last);
        }
    }
    if errors.is_empty() { Exit::Done } else { Exit::Failed }
}
