//! The parts that all hypervisors share: the names of the VMs, and shell quoting.

use std::path::PathBuf;

use crate::project::cluster_file::Cluster;
use crate::project::seeds::Output;
use model::role::types::DnsName;

/// The name of a VM: the cluster's name and the node's, because two clusters on one hypervisor may have nodes of the
/// same name.
pub fn machine(cluster: &Cluster, node: &DnsName) -> String {
    format!("{}-{node}", cluster.name)
}

pub fn text(path: impl Into<PathBuf>, text: impl Into<String>) -> Output {
    Output { path: path.into(), bytes: text.into().into_bytes() }
}

/// Quotes a word, so that a POSIX shell takes it as it is.
pub fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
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
