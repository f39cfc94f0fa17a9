//! The cluster file: read, checked as a whole, and completed with its defaults.
//!
//! A [`Cluster`] comes only from [`Cluster::parse`], so every one is valid. The seeds depend on the two files alone:
//! the same inputs give the same bytes.

mod cards;
mod check;
mod cluster;
mod content;
mod derive;
mod disks;
mod draft;
pub mod edit;
mod features;
mod hardening;
mod host_keys;
pub mod host_ports;
mod manifest;
mod metallb;
mod network;
pub mod network_policies;
mod node;
pub mod place;
pub mod placement;
mod pool;
mod routes;
pub mod schema;
mod security;
mod subnets;
mod workload;

use std::path::Path;

use model::text::input::{Problem, Report, Source};

pub use cards::Card;
pub use check::files::{is_standard_file, paths_in_flag};
pub use cluster::{Cluster, NoSuchNode};
pub use content::MAX_FILES_BYTES;
pub use disks::DataDisk;
pub(crate) use draft::Draft;
pub use network::Network;
pub use node::Node;
pub use routes::Route;
pub use subnets::NodeSubnet;

/// Reads and validates a cluster file. The report holds the warnings, or on failure every mistake.
pub fn load(path: &Path) -> Result<(Cluster, Report), Report> {
    Cluster::parse(read(path)?)
}

/// Like [`load`], for a command that installs no manifests. Policies that have never been enforced must not prevent a
/// backup or the replacement of a node.
pub fn load_for_maintenance(path: &Path) -> Result<(Cluster, Report), Report> {
    Cluster::parse_with(read(path)?, Purpose::Maintenance)
}

/// Like [`load`], for a command that only needs to reach the nodes. A missing `source` file or an unusable component
/// flag must not prevent a diagnosis or a restore.
pub fn load_for_access(path: &Path) -> Result<(Cluster, Report), Report> {
    Cluster::parse_with(read(path)?, Purpose::Access)
}

fn read(path: &Path) -> Result<Source, Report> {
    super::files::read(
        path,
        "pass its path with --cluster, or restore it from a backup; for a new cluster, run `kindling new`",
    )
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Installation,
    Maintenance,
    Access,
}

impl Cluster {
    pub fn parse(source: Source) -> Result<(Self, Report), Report> {
        Self::parse_with(source, Purpose::Installation)
    }

    fn parse_with(source: Source, purpose: Purpose) -> Result<(Self, Report), Report> {
        let lenient = purpose == Purpose::Access;
        let directory = &source.path.with_file_name("");
        let read = model::text::input::read(source, |root| {
            let (mut draft, findings) =
                (Draft::read(root, content::Reading { directory, lenient }), root.findings());
            draft.features.expand(&mut draft.arguments, &mut draft.kubelet);
            if let Some((name, nodes)) = draft.name.as_ref().zip(draft.nodes.as_mut()) {
                derive::assign_macs(name, nodes, draft.vsphere.is_some(), findings);
            }
            findings.lenient_if(lenient, || check::settings(&draft, findings));
            findings
                .lenient_if(purpose != Purpose::Installation, || check::network_policies(&draft, findings));
            check::cluster(&draft, findings);
            let workloads = std::mem::take(&mut draft.features.manifest_facts.with_host_ports);
            let cluster = if findings.has_errors() { None } else { Cluster::of(draft) }?;
            findings.lenient_if(purpose != Purpose::Installation, || {
                check::host_ports(&cluster, &workloads, findings)
            });
            Some(cluster)
        });
        read.map_err(explain).map_err(check::ipv6::explain_unsupported)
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
