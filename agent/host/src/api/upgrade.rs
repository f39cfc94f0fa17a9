//! The upgrade as it stands in the cluster: ConfigMap `kube-system/kindling-upgrade` has the plan, annotations of the Nodes have
//! their turns and reports.
//!
//! Load balancers and machines of an external etcd have no Node, and no credentials. What is known of them is in the ConfigMap,
//! too, and a copy of it in `kube-public` is for them: they read it as they do [`super::control_planes`]. How far they are they
//! say themselves, at a port of their own, while there is an upgrade. Nobody has to trust that: who can answer at the address of a
//! load balancer could as well hold the VIP, and the members of etcd are asked with certificates before the next one is given
//! its turn.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::admin_client::AdminClient;
use super::objects::{ConfigMap, Metadata, MetadataPatch, Node, Patch};
use super::public;
use super::read::Reader;
use crate::kube::{KubeError, Method};
use model::image::VERSION_LABEL;
use model::role::types::{KubernetesVersion, RoleName};
use model::upgrade::{ASSIGNMENT, Assignment, DesiredState, NodeStatus, Phase, Plan, REPORT, UpgradeSpec};

pub const NAME: &str = "kindling-upgrade";
pub const FOLDER: &str = "/api/v1/namespaces/kube-system/configmaps";
pub const PATH: &str = "/api/v1/namespaces/kube-system/configmaps/kindling-upgrade";
const PLAN: &str = "plan";
const DESIRED_STATE: &str = "wish";
const ATTEMPT: &str = "attempt";
const PHASE: &str = "phase";
const MESSAGE: &str = "said";
const KUBELETS: &str = "kubelets";
const SINCE: &str = "since";
const QUIET: &str = "quiet";
const HELD: &str = "held";
/// What the keys of machines without a Node begin with; the name follows.
const MACHINE: &str = "machine.";

/// The upgrade that the cluster knows.
#[derive(Debug, Clone, PartialEq)]
pub struct UpgradeState {
    pub upgrade_spec: UpgradeSpec,
    pub phase: Phase,
    /// What is waited for, or why it stopped.
    pub message: String,
    /// The newest kubelet that every API server takes.
    pub kubelets: KubernetesVersion,
    /// The plan's machines without a Node, as they were last seen.
    pub machines: Vec<NodeStatus>,
    /// When all API servers stand still for a moment, in seconds since the epoch.
    pub pause_at: Option<f64>,
    /// Since when the next turn waits for the cluster to be well, in seconds since the epoch.
    pub blocked_since: Option<u64>,
}

/// Reads the upgrade; `None` where there never was one. A text that cannot be read is an error: another version may have
/// written it.
pub fn read(api: &impl Reader) -> Result<Option<UpgradeState>, KubeError> {
    read_at(api, PATH)
}

fn read_at(api: &impl Reader, path: &str) -> Result<Option<UpgradeState>, KubeError> {
    let Some(ConfigMap { data, .. }) = api.find(path)? else { return Ok(None) };
    let plan: Plan = parse(&data, PLAN)?;
    let before = plan.from.min(plan.kubernetes);
    let kubelets = if data.contains_key(KUBELETS) { parse(&data, KUBELETS)? } else { before };
    let since = if data.contains_key(SINCE) { parse(&data, SINCE)? } else { 0 };
    let mut machines = Vec::new();
    for (name, machine) in &plan.machines {
        let key = machine_key(name);
        let seen = data.contains_key(&key).then(|| parse(&data, &key)).transpose()?;
        machines.push(seen.unwrap_or_else(|| NodeStatus::unheard(name, machine)));
    }
    Ok(Some(UpgradeState {
        upgrade_spec: UpgradeSpec {
            plan,
            desired_state: parse(&data, DESIRED_STATE)?,
            attempt: parse(&data, ATTEMPT)?,
            since,
        },
        phase: parse(&data, PHASE)?,
        message: data.get(MESSAGE).cloned().unwrap_or_default(),
        kubelets,
        machines,
        pause_at: data.contains_key(QUIET).then(|| parse(&data, QUIET)).transpose()?,
        blocked_since: if data.contains_key(HELD) { parse(&data, HELD)? } else { None },
    }))
}

/// As [`read`], for a node: where there never was an upgrade, no rule lets it ask.
pub fn read_as_node(api: &impl Reader) -> Result<Option<UpgradeState>, KubeError> {
    if_allowed(read(api))
}

/// The copy for machines that have no credentials.
pub fn read_as_anybody(api: &impl Reader) -> Result<Option<UpgradeState>, KubeError> {
    if_allowed(read_at(api, &public::path(NAME)))
}

fn if_allowed(
    upgrade_state: Result<Option<UpgradeState>, KubeError>,
) -> Result<Option<UpgradeState>, KubeError> {
    match upgrade_state {
        Err(error) if matches!(error.status(), Some(401 | 403)) => Ok(None),
        upgrade_state => upgrade_state,
    }
}

/// Brings the copy for machines without credentials up to date. It leaves out what is said of pods.
pub fn publish(api: &AdminClient<'_>) -> Result<(), KubeError> {
    let data = |path: &str| -> Result<BTreeMap<String, String>, KubeError> {
        Ok(api.find::<ConfigMap>(path)?.map(|map| map.data).unwrap_or_default())
    };
    let (mut wanted, there) = (data(PATH)?, data(&public::path(NAME))?);
    wanted.remove(MESSAGE);
    if wanted == there {
        return Ok(());
    }
    let mut change: BTreeMap<_, _> = there.into_keys().map(|key| (key, None)).collect();
    change.extend(wanted.into_iter().map(|(key, value)| (key, Some(value))));
    public::change(api, NAME, change)
}

fn machine_key(name: &str) -> String {
    format!("{MACHINE}{name}")
}

/// The patch by which the control plane that conducts notes what it knows of a machine without a Node.
pub fn note(machine: &NodeStatus) -> Patch {
    Patch { data: [(machine_key(&machine.name), Some(text(machine)))].into(), ..Patch::default() }
}

fn parse<T: DeserializeOwned>(data: &BTreeMap<String, String>, key: &str) -> Result<T, KubeError> {
    serde_json::from_str(data.get(key).map_or("", String::as_str))
        .map_err(|error| KubeError::Answer { path: PATH.to_owned(), reason: format!("`{key}`: {error}") })
}

fn text(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("a plan has only types that JSON knows")
}

/// The ConfigMap of an upgrade that is about to begin.
pub fn config_map(upgrade_spec: &UpgradeSpec) -> ConfigMap {
    let data = [
        (PLAN, text(&upgrade_spec.plan)),
        (DESIRED_STATE, text(&upgrade_spec.desired_state)),
        (ATTEMPT, text(&upgrade_spec.attempt)),
        (SINCE, text(&upgrade_spec.since)),
        (PHASE, text(&Phase::Running)),
    ];
    let data = data.map(|(key, value)| (key.to_owned(), value)).into();
    ConfigMap { metadata: Metadata::new(Some("kube-system"), NAME), data }
}

/// The patch by which an operator changes what is to be done.
pub fn set_desired_state(upgrade_spec: &UpgradeSpec) -> Patch {
    change([
        (DESIRED_STATE, text(&upgrade_spec.desired_state)),
        (ATTEMPT, text(&upgrade_spec.attempt)),
        (SINCE, text(&upgrade_spec.since)),
        (PHASE, text(&Phase::Running)),
    ])
}

/// The patch by which an operator names another place of the same image.
pub fn move_source(plan: &Plan) -> Patch {
    change([(PLAN, text(plan))])
}

/// The patch by which the control plane that conducts says how it stands.
pub fn set_status(phase: Phase, message: &str) -> Patch {
    change([(PHASE, text(&phase)), (MESSAGE, message.to_owned())])
}

/// The patch that ends an upgrade wherever its nodes are.
pub fn abort() -> Patch {
    change([
        (DESIRED_STATE, text(&DesiredState::Abort)),
        (PHASE, text(&Phase::Done)),
        (MESSAGE, String::new()),
    ])
}

/// The patch by which the control plane that conducts notes [`UpgradeState::blocked_since`].
pub fn set_blocked_since(since: Option<u64>) -> Patch {
    change([(HELD, text(&since))])
}

/// The patch by which it says that every API server takes kubelets of this version.
pub fn take_kubelets(version: KubernetesVersion) -> Patch {
    change([(KUBELETS, text(&version))])
}

/// The patch by which it has all API servers stand still at this moment, in seconds since the epoch.
pub fn schedule_pause(at: f64) -> Patch {
    change([(QUIET, text(&at))])
}

fn change<const N: usize>(data: [(&str, String); N]) -> Patch {
    Patch { data: data.map(|(key, value)| (key.to_owned(), Some(value))).into(), ..Patch::default() }
}

/// The patch of a Node with a turn or a report; `None` takes it away.
pub fn annotate(key: &str, value: Option<&impl Serialize>) -> Patch {
    let metadata =
        MetadataPatch { annotations: [(key.to_owned(), value.map(text))].into(), ..MetadataPatch::default() };
    Patch { metadata, ..Patch::default() }
}

/// Gives a Node this turn, or none, and cordons or uncordons it in the same request.
pub fn set_assignment(
    api: &AdminClient<'_>,
    node: &str,
    unschedulable: Option<bool>,
    assignment: Option<&Assignment>,
) -> Result<(), KubeError> {
    let mut body = annotate(ASSIGNMENT, assignment).body();
    if let Some(unschedulable) = unschedulable {
        body["spec"] = serde_json::json!({ "unschedulable": unschedulable });
    }
    api.send(Method::Patch, &format!("/api/v1/nodes/{node}"), Some(&body))
}

/// A Node as [`model::upgrade::next`] sees it. An annotation that cannot be read counts as none: what it says of is done again.
pub fn member(node: &Node) -> NodeStatus {
    fn annotation<T: DeserializeOwned>(node: &Node, key: &str) -> Option<T> {
        serde_json::from_str(node.metadata.annotations.get(key)?).ok()
    }
    NodeStatus {
        name: node.name().to_owned(),
        role: if node.is_control_plane() { RoleName::ControlPlane } else { RoleName::Worker },
        ready: node.is_ready(),
        has_vip: false,
        zone: node.metadata.labels.get("topology.kubernetes.io/zone").cloned(),
        image: node.metadata.labels.get(VERSION_LABEL).cloned(),
        since: node
            .metadata
            .creation_timestamp
            .map_or(0, |created| created.0.unix_timestamp().try_into().unwrap_or(0)),
        assignment: annotation(node, ASSIGNMENT),
        report: annotation(node, REPORT),
    }
}
