//! The cluster file: read, checked as a whole, and completed with its defaults.
//!
//! A [`Cluster`] comes only from [`Cluster::parse`], so every one is valid. The seeds depend on the two files alone:
//! the same inputs give the same bytes.

mod check;
mod check_addresses;
mod check_endpoint;
mod cluster;
mod derive;
mod draft;
mod network;
mod node;
pub mod placement;

use std::path::Path;

use model::text::input::{Problem, Report, Source};

pub use cluster::{Cluster, NoSuchNode};
pub use derive::{default_mac, vmware_mac};
pub(crate) use draft::Draft;
pub use network::Network;
pub use node::{Card, Node};

/// Reads and validates a cluster file. The report holds the warnings, or on failure every mistake.
pub fn load(path: &Path) -> Result<(Cluster, Report), Report> {
    Cluster::parse(crate::files::read(
        path,
        "pass its path with --cluster, or restore it from a backup; for a new cluster, run `kindling new`",
    )?)
}

impl Cluster {
    pub fn parse(source: Source) -> Result<(Self, Report), Report> {
        let read = model::text::input::read(source, |root| {
            let draft = Draft::read(root);
            check::cluster(&draft, root.findings());
            if root.findings().has_errors() { None } else { Cluster::of(draft) }
        });
        read.map_err(explain)
    }
}

/// Replaces the parser's error for a duplicate key, usually a node name, with an error that includes the key.
fn explain(mut report: Report) -> Report {
    for Problem { span, message, remedy, .. } in &mut report.problems {
        if message.contains("duplicate key") {
            let name = report.source.text.get(span.clone()).unwrap_or_default().trim();
            *message = format!("duplicate key `{name}`");
            *remedy = "remove or rename one of the two entries; keys and node names must be unique".into();
        }
    }
    report
}
