//! Prints the results of one call to several nodes.

use serde::Serialize;
use serde_json::json;

use super::ending::print_verdict;
use crate::client::node_api::NodeError;
use crate::client::node_api::results::{PerNode, entry};
use crate::console::{self, Console};
use crate::health::done::Verdict;
use model::error::Exit;

/// Prints the results as JSON, or prints `text` and then the errors. The exit code is a failure if any node failed.
pub fn print_results<T: Serialize>(
    results: &[PerNode<'_, T>],
    json: bool,
    text: impl FnOnce() -> String,
) -> Exit {
    print_results_with(results, None, json, text)
}

/// Like [`print_results`], for a change that may have a verdict.
pub fn print_results_with<T: Serialize>(
    results: &[PerNode<'_, T>],
    verdict: Option<&Verdict>,
    json: bool,
    text: impl FnOnce() -> String,
) -> Exit {
    let errors: Vec<&NodeError> = results.iter().filter_map(|(_, result)| result.as_ref().err()).collect();
    if json {
        let mut document = json!({ "version": 1, "nodes": Vec::from_iter(results.iter().map(entry)) });
        if let Some(verdict) = verdict {
            document["verdict"] = json!(verdict);
        }
        println!("{document:#}");
    } else {
        print!("{}", text());
        verdict.into_iter().for_each(|it| print_verdict(Console { json }, it));
        // Consecutive errors with the same remedy share it.
        for (last, others) in errors.chunk_by(|a, b| a.remedy == b.remedy).filter_map(<[_]>::split_last) {
            others.iter().for_each(|error| eprintln!("kindling: {error}"));
            console::error(*last);
        }
    }
    if errors.is_empty() { Exit::Done } else { Exit::Failed }
}
