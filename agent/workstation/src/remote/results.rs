//! Prints the results of one call to several nodes.

use serde::Serialize;
use serde_json::{Value, json};

use super::NodeError;
use crate::cluster_file::Node;
use model::error::{Diagnostic, Exit};

pub type PerNode<'n, T> = (&'n Node, Result<T, NodeError>);

/// Returns the nodes that responded, with their responses.
pub fn successes<'r, 'n, T>(results: &'r [PerNode<'n, T>]) -> impl Iterator<Item = (&'n Node, &'r T)> {
    results.iter().filter_map(|(node, result)| Some((*node, result.as_ref().ok()?)))
}

/// Each entry has either `result` or `error`.
pub fn entry<T: Serialize>((node, result): &PerNode<'_, T>) -> Value {
    let mut entry = json!({ "name": node.name, "role": node.role, "address": node.address.static_ip() });
    match result {
        Ok(value) => entry["result"] = json!(value),
        Err(error) => entry["error"] = json!(error),
    }
    entry
}

/// Prints the results as JSON, or prints `text` and then the errors. The exit code is a failure if any node failed.
pub fn print<T: Serialize>(results: &[PerNode<'_, T>], json: bool, text: impl FnOnce() -> String) -> Exit {
    let errors: Vec<&NodeError> = results.iter().filter_map(|(_, result)| result.as_ref().err()).collect();
    if json {
        println!("{:#}", json!({ "version": 1, "nodes": Vec::from_iter(results.iter().map(entry)) }));
    } else {
        print!("{}", text());
        // Consecutive errors with the same remedy share it.
        for (last, others) in errors.chunk_by(|a, b| a.remedy == b.remedy).filter_map(<[_]>::split_last) {
            others.iter().for_each(|error| eprintln!("kindling: {error}"));
            eprintln!("kindling: {}", last.with_remedy());
        }
    }
    if errors.is_empty() { Exit::Done } else { Exit::Failed }
}

pub fn row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(str::to_owned).into()
}

pub fn size(bytes: u64) -> String {
    if bytes >= 10 << 30 {
        format!("{} GiB", bytes >> 30)
    } else {
        format!("{} MiB", bytes.div_ceil(1 << 20))
    }
}
