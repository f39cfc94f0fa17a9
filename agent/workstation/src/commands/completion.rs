//! Completes the names of nodes and keys on a command line.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap_complete::CompletionCandidate;

use crate::project::cluster_file;

/// The nodes of the cluster file that the command line names, or of `cluster.toml` in this directory.
pub fn nodes(current: &OsStr) -> Vec<CompletionCandidate> {
    let Some(current) = current.to_str() else { return Vec::new() };
    let Ok((cluster, _)) = cluster_file::load_for_access(&named_file(std::env::args_os().collect())) else {
        return Vec::new();
    };
    cluster
        .nodes
        .iter()
        .filter(|node| node.name.as_str().starts_with(current))
        .map(|node| {
            CompletionCandidate::new(node.name.as_str())
                .help(Some(format!("{}, {}", node.role, node.address.label()).into()))
        })
        .collect()
}

/// The cluster file that the command line names. During completion the program's arguments are the words of that line.
fn named_file(words: Vec<std::ffi::OsString>) -> PathBuf {
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        if word == "--cluster" {
            return words.next().unwrap_or_default().into();
        }
        if let Some(file) = word.to_str().and_then(|word| word.strip_prefix("--cluster=")) {
            return file.into();
        }
    }
    crate::project::directory::CLUSTER_FILE.into()
}

/// The keys that `kindling explain` knows.
pub fn keys() -> Vec<CompletionCandidate> {
    crate::reference::keys()
        .iter()
        .map(|key| CompletionCandidate::new(&key.key).help(Some(key.summary().to_owned().into())))
        .collect()
}
