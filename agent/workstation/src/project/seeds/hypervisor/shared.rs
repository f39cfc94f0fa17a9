//! The parts that the scripts of all hypervisors share.

use std::path::PathBuf;

use crate::project::cluster_file::{Cluster, Node};
use crate::project::seeds::{Output, gets_seed};
use model::text::shell::quoted;

pub fn text(path: impl Into<PathBuf>, text: impl Into<String>) -> Output {
    Output { path: path.into(), bytes: text.into().into_bytes() }
}

/// Returns a shell variable with one row on each line, after a comment that lists the columns.
pub fn table(name: &str, columns: &str, rows: impl IntoIterator<Item = String>) -> String {
    format!("# {columns}\n{name}={}\n", quoted(&Vec::from_iter(rows).join("\n")))
}

/// Whether the script creates the node's VM if that is missing.
pub fn is_listed(cluster: &Cluster, node: &Node, only: Option<&str>) -> bool {
    !cluster.adopted || gets_seed(cluster, node, only)
}
