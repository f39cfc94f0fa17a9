//! The results of one call to several nodes.

use serde::Serialize;
use serde_json::{Value, json};

use super::NodeError;
use crate::project::cluster_file::Node;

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
