//! Requests and lists snapshots through the Kubernetes API, if the node API is not available.
//!
//! Each control plane node checks its Node for a request once a minute, and records its latest snapshot there.

use std::time::Duration;

use serde::Serialize;
use serde_json::json;

use crate::client::kubernetes::refused;
use crate::client::rollout::session::Session;
use crate::commands::flags::ClusterAccess;
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::objects::{MetadataPatch, Node, Patch};
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::kube::{Kube, KubeError};
use host::poll::Poller;
use model::error::{CliError, CliResult, Exit};
use model::role::shared::{COPIED_ANNOTATION, SNAPSHOT_ANNOTATION, SNAPSHOT_WANTED};
use model::text::output::{DRY_RUN, plain};

/// Without quorum, the API server accepts a request and does not respond.
const LIST_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A node checks for a request once a minute, and a snapshot of a large database takes minutes.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(1800);

/// The latest snapshot of a control plane node.
#[derive(Serialize)]
pub struct Newest {
    pub node: String,
    pub taken: Option<String>,
    /// The latest snapshot in the S3 bucket.
    pub copied: Option<String>,
}

/// Refuses a cluster with external etcd, whose members have no Node objects.
fn has_own_etcd(kube: &Kube) -> Result<(), StepError> {
    let kubeadm = cluster_configuration::find(kube).map_err(refused)?;
    if kubeadm.as_ref().and_then(ClusterConfiguration::of).is_some_and(|it| it.has_external_etcd()) {
        return Err(StepError::permanent(
            "this cluster uses external etcd, whose hosts have no Node objects",
            "run the command without --kubeconfig, in a cluster directory with seeds/admin.pem, from a host that can reach the etcd nodes. `kindling snapshot fetch` needs only etcd",
        ));
    }
    Ok(())
}

fn planes(kube: &Kube) -> Result<Vec<Node>, KubeError> {
    let mut nodes = kube.nodes()?;
    nodes.retain(Node::is_control_plane);
    Ok(nodes)
}

/// Requests a snapshot from a control plane node, or withdraws the request if `value` is `None`.
fn set_requested(kube: &Kube, node: &str, value: Option<String>) -> Result<(), KubeError> {
    let metadata = MetadataPatch {
        annotations: [(SNAPSHOT_WANTED.to_owned(), value)].into(),
        ..MetadataPatch::default()
    };
    kube.patch_node(node, &Patch { metadata, ..Patch::default() })
}

/// Requests a snapshot from each Ready control plane node, and waits for all of them.
pub fn now(access: &ClusterAccess, dry_run: bool, json: bool) -> CliResult {
    let Session { kube, key, console, .. } = &access.session(json)?.0;
    key.check()?;
    has_own_etcd(kube)?;
    let ready = planes(kube).map_err(refused)?;
    let mut waited: Vec<String> =
        ready.iter().filter(|node| node.is_ready()).map(|node| node.name().to_owned()).collect();
    if waited.is_empty() {
        return Err(CliError::new(
            Exit::Failed,
            "cannot take a snapshot: no control plane node is Ready",
            "run `kindling snapshot fetch`, which needs only etcd",
        ));
    }
    let nodes = waited
        .iter()
        .map(|name| json!({ "name": name, "role": "control-plane", "result": { "dry_run": dry_run } }));
    let result = json!({ "version": 1, "nodes": Vec::from_iter(nodes) });
    if dry_run {
        console.print(format!("would request a snapshot from {}\n{DRY_RUN}", waited.join(", ")));
        console.event(&result);
        return Ok(Exit::Done);
    }
    for node in &waited {
        set_requested(kube, node, Some(key.snapshot_request(node)?)).map_err(refused)?;
    }
    console.print(format!(
        "waiting for {} to take a snapshot (nodes check for requests once a minute)",
        plain(&waited.join(", "))
    ));
    let poller = Poller::new(SNAPSHOT_TIMEOUT, POLL_INTERVAL);
    while !waited.is_empty() {
        // If the API server is briefly unavailable, the next poll retries.
        for node in planes(kube).unwrap_or_default() {
            let annotations = &node.metadata.annotations;
            if waited.iter().any(|name| name == node.name()) && !annotations.contains_key(SNAPSHOT_WANTED) {
                let taken = annotations.get(SNAPSHOT_ANNOTATION).map_or("", String::as_str);
                console.print(format!("{}: snapshot taken at {}", plain(node.name()), plain(taken)));
                waited.retain(|name| name != node.name());
            }
        }
        if !waited.is_empty() && !poller.again() {
            let late = waited.join(", ");
            waited.iter().try_for_each(|node| set_requested(kube, node, None)).map_err(refused)?;
            let minutes = SNAPSHOT_TIMEOUT.as_secs() / 60;
            return Err(CliError::new(
                Exit::Failed,
                format!("{late}: timed out after {minutes} minutes waiting for a snapshot"),
                "check the cluster with `kindling status`, then run `kindling node logs NODE --unit kindling-snapshot` and `kindling node logs NODE --unit kindling-upgrade`",
            ));
        }
    }
    console.event(&result);
    Ok(Exit::Done)
}

/// Returns the latest snapshot of each control plane node.
pub fn newest(access: &ClusterAccess) -> Result<Vec<Newest>, CliError> {
    let kube = &access.session(false)?.0.kube.within(LIST_TIMEOUT);
    has_own_etcd(kube)?;
    let newest = |node: &Node| {
        let value = |annotation: &str| node.metadata.annotations.get(annotation).cloned();
        Newest {
            node: node.name().to_owned(),
            taken: value(SNAPSHOT_ANNOTATION),
            copied: value(COPIED_ANNOTATION),
        }
    };
    Ok(planes(kube).map_err(refused)?.iter().map(newest).collect())
}
