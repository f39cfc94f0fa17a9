//! `kindling snapshot now` and `list` with an administrator's kubeconfig. Each control plane takes its snapshots by itself, looks once a minute
//! whether one more is wanted, and says at its Node when it took the last.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::survey::{as_administrator, refused};
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::objects::{ConfigMap, List, MetadataPatch, Node, Patch};
use host::api::read::Reader;
use host::error::StepError;
use host::kube::{Kube, KubeError, Method, Request};
use model::role::shared::{COPIED_ANNOTATION, SNAPSHOT_ANNOTATION, SNAPSHOT_WANTED};
use model::status::exit;
use model::text::output::plain;
use model::text::table;

const PAUSE: Duration = Duration::from_secs(2);
/// A control plane looks once a minute, and a large database takes minutes.
const LONGEST: Duration = Duration::from_secs(1800);

#[derive(clap::Args)]
#[group(id = "of-cluster")]
pub struct OfCluster {
    /// An administrator's kubeconfig: ask all control planes
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// The cluster file, where there is one: the API is found by its addresses, too
    #[arg(long, default_value = "cluster.toml", requires = "kubeconfig")]
    cluster: PathBuf,
}

/// The newest snapshot of a control plane.
#[derive(Serialize)]
struct Newest {
    node: String,
    taken: Option<String>,
    /// The newest one that a bucket has.
    copied: Option<String>,
}

impl OfCluster {
    /// Has each control plane take one; `None` where this machine is meant.
    pub fn now(&self) -> Option<u8> {
        self.ask(now)
    }

    /// Shows the newest of each control plane; `None` where this machine is meant.
    pub fn list(&self, json: bool) -> Option<u8> {
        self.ask(|kube| list(kube, json))
    }

    fn ask(&self, act: impl FnOnce(&Kube) -> Result<(), StepError>) -> Option<u8> {
        Some(as_administrator(self.kubeconfig.as_deref()?, &self.cluster, |kube, _| {
            has_own_etcd(kube)?;
            act(kube).map(|()| exit::DONE)
        }))
    }
}

/// Refuses a cluster with external etcd, whose members have no Node objects.
fn has_own_etcd(kube: &Kube) -> Result<(), StepError> {
    let kubeadm: Option<ConfigMap> = kube.find(cluster_configuration::PATH).map_err(refused)?;
    if kubeadm.as_ref().and_then(ClusterConfiguration::of).is_some_and(|it| it.has_external_etcd()) {
        return Err(StepError::permanent(
            "this cluster uses external etcd, whose hosts have no Node objects",
            "run `kindling snapshot fetch` to download a snapshot; or, with a shell on an etcd node, run `kindling snapshot list` or `kindling snapshot now` without --kubeconfig",
        ));
    }
    Ok(())
}

fn planes(kube: &Kube) -> Result<Vec<Node>, KubeError> {
    let mut nodes = kube.read::<List<Node>>("/api/v1/nodes")?.items;
    nodes.retain(Node::is_control_plane);
    Ok(nodes)
}

/// Wants one more snapshot of a control plane, or none any more.
fn want(kube: &Kube, node: &str, wanted: bool) -> Result<(), KubeError> {
    let value = wanted.then(|| "yes".to_owned());
    let metadata = MetadataPatch {
        annotations: [(SNAPSHOT_WANTED.to_owned(), value)].into(),
        ..MetadataPatch::default()
    };
    let body = Patch { metadata, ..Patch::default() }.body();
    let path = format!("/api/v1/nodes/{node}");
    kube.send(&Request { method: Method::Patch, path: &path, body: Some(&body) }).map(|_| ())
}

fn now(kube: &Kube) -> Result<(), StepError> {
    let ready = planes(kube).map_err(refused)?;
    let mut waited: Vec<String> =
        ready.iter().filter(|node| node.is_ready()).map(|node| node.name().to_owned()).collect();
    for node in &waited {
        want(kube, node, true).map_err(refused)?;
    }
    println!(
        "waiting for {} to take a snapshot (nodes check for requests once a minute)",
        plain(&waited.join(", "))
    );
    let end = Instant::now() + LONGEST;
    while !waited.is_empty() {
        std::thread::sleep(PAUSE);
        // If the API server is briefly unavailable, the next poll retries.
        for node in planes(kube).unwrap_or_default() {
            let annotations = &node.metadata.annotations;
            if waited.iter().any(|name| name == node.name()) && !annotations.contains_key(SNAPSHOT_WANTED) {
                let taken = annotations.get(SNAPSHOT_ANNOTATION).map_or("", String::as_str);
                println!("{}: snapshot taken at {}", plain(node.name()), plain(taken));
                waited.retain(|name| name != node.name());
            }
        }
        if Instant::now() >= end {
            let late = waited.join(", ");
            waited.iter().try_for_each(|node| want(kube, node, false)).map_err(refused)?;
            let minutes = LONGEST.as_secs() / 60;
            return Err(StepError::transient(
                format!("{late}: timed out after {minutes} minutes waiting for a snapshot"),
                "check the cluster with `kindling status --cluster`; with a shell on the node: `journalctl -u kindling-snapshot -u kindling-upgrade`",
            ));
        }
    }
    Ok(())
}

fn list(kube: &Kube, json: bool) -> Result<(), StepError> {
    let newest = |node: &Node| {
        let said = |annotation: &str| node.metadata.annotations.get(annotation).cloned();
        Newest {
            node: node.name().to_owned(),
            taken: said(SNAPSHOT_ANNOTATION),
            copied: said(COPIED_ANNOTATION),
        }
    };
    let all: Vec<Newest> = planes(kube).map_err(refused)?.iter().map(newest).collect();
    if json {
        println!("{}", serde_json::to_string_pretty(&all).expect("the snapshot list serializes to JSON"));
        return Ok(());
    }
    let mut rows = vec![["CONTROL PLANE", "LATEST SNAPSHOT", "LATEST IN BUCKET"].map(str::to_owned).to_vec()];
    rows.extend(all.into_iter().map(|one| {
        let shown = |time: Option<String>| time.unwrap_or_else(|| "-".to_owned());
        vec![one.node, shown(one.taken), shown(one.copied)]
    }));
    print!("{}", table(rows, 9));
    Ok(())
}
