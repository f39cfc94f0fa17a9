//! The parts that the scripts of all hypervisors share.

use std::path::PathBuf;

use crate::project::cluster_file::{Cluster, Node};
use crate::project::seeds::{Output, gets_seed};

pub fn text(path: impl Into<PathBuf>, text: impl Into<String>) -> Output {
    Output { path: path.into(), bytes: text.into().into_bytes() }
}

/// Quotes a word, so that a POSIX shell takes it as it is.
pub fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Returns a shell variable with one row on each line, after a comment that lists the columns.
pub fn table(name: &str, columns: &str, rows: impl IntoIterator<Item = String>) -> String {
    format!("# {columns}\n{name}={}\n", quoted(&Vec::from_iter(rows).join("\n")))
}

/// Whether the script creates the node's VM if that is missing.
pub fn is_listed(cluster: &Cluster, node: &Node, only: Option<&str>) -> bool {
    !cluster.adopted || gets_seed(cluster, node, only)
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn a_shell_reads_a_quoted_word_as_it_was() {
        let word = "a 'b' $(c) \"d\" \\e `f` !g";
        let output = std::process::Command::new("sh")
            .args(["-c", &format!("printf %s {}", quoted(word))])
            .output()
            .expect("sh is installed");
        assert_eq!(String::from_utf8_lossy(&output.stdout), word);
    }
}
