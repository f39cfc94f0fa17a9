//! Reads and writes the upgrade state stored in the cluster.
//!
//! The ConfigMap `kube-system/kindling-upgrade` holds the upgrade plan. Node annotations hold each node's assigned task
//! and progress report. The ConfigMap keys `wish`, `said`, `quiet` and `held` must not be renamed, because released
//! agents read them.
//!
//! Load balancers and external etcd nodes have no Node object, so their status is also stored in the ConfigMap. These
//! hosts also have no Kubernetes API credentials, so they read a copy of the ConfigMap in `kube-public` anonymously, in
//! the same way as they read the list of control plane nodes ([`super::control_planes`]).
//!
//! During an upgrade, these hosts serve their progress reports on a dedicated port. The reports are not authenticated,
//! because a forged report gains an attacker little:
//!
//! - Load balancers: an attacker who can respond at a load balancer's address can already take over the VIP.
//! - External etcd nodes: the upgrade coordinator does not rely on the report alone. The coordinator checks the etcd
//!   members over authenticated TLS before it assigns a task to the next member.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::admin_client::AdminClient;
use super::objects::{ConfigMap, Metadata, Node, Patch};
use super::paths::{KUBE_PUBLIC, KUBE_SYSTEM};
use super::public;
use super::read::Reader;
use super::write::Writer;
use crate::kube::KubeError;
use model::image::VERSION_LABEL;
use model::ledger::history::Origin;
use model::order::{Invalid, Kind, Signature, Signer, UnusableKey, Verifier};
use model::role::types::{KubernetesVersion, RoleName};
use model::upgrade::{
    ASSIGNMENT, Assignment, DesiredState, NodeStatus, Phase, Plan, REPORT, State, UpgradeSpec,
};

pub const NAME: &str = "kindling-upgrade";
/// The ConfigMap that keeps the state of the last upgrade while [`NAME`] holds other work, so that a rollback stays possible.
pub const LAST_UPGRADE: &str = "kindling-last-upgrade";
const PLAN: &str = "plan";
const SIGNATURE: &str = "signature";
const DESIRED_STATE: &str = "wish";
const ATTEMPT: &str = "attempt";
const PHASE: &str = "phase";
const MESSAGE: &str = "said";
const KUBELETS: &str = "kubelets";
const SINCE: &str = "since";
const PAUSE_AT: &str = "quiet";
const BLOCKED_SINCE: &str = "held";
const STOPPING: &str = "stopping";
const PROBED: &str = "probed";
const ORIGIN: &str = "origin";
const PREVIOUS: &str = "previous";
/// The prefix of the ConfigMap keys that store the status of hosts without a Node object. The host name follows the
/// prefix.
const MACHINE: &str = "machine.";

/// Returns how long to wait between two listings of all Nodes during an upgrade. Larger clusters are listed less often.
pub fn list_interval(nodes: usize) -> Duration {
    Duration::from_secs((nodes as u64 / 100).clamp(1, 10))
}

/// A plan as the ConfigMap stores it. The signature covers the exact text, including keys that this release ignores.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StoredPlan {
    text: String,
    signature: Option<Signature>,
}

impl StoredPlan {
    pub fn signed(plan: &Plan, signer: &Signer) -> Result<Self, UnusableKey> {
        let text = text(plan);
        Ok(Self { signature: Some(signer.sign(Kind::Plan, &text)?), text })
    }

    pub fn verify(&self, verifier: Verifier<'_>) -> Result<(), Invalid> {
        verifier.verify(Kind::Plan, &self.text, self.signature.as_ref())
    }

    /// Builds the patch that replaces the stored plan with this plan.
    pub fn patch(&self) -> Patch {
        let data = [(PLAN, Some(self.text.clone())), (SIGNATURE, self.signature.as_ref().map(text))];
        Patch { data: data.map(|(key, value)| (key.to_owned(), value)).into(), ..Patch::default() }
    }
}

/// The content of the upgrade ConfigMap.
#[derive(Debug, Clone, PartialEq)]
pub struct UpgradeState {
    pub upgrade_spec: UpgradeSpec,
    pub stored_plan: StoredPlan,
    pub phase: Phase,
    /// What the upgrade is waiting for, or why it stopped.
    pub message: String,
    /// The newest version that a kubelet may run now. A kubelet must not be newer than any API server.
    pub kubelets: KubernetesVersion,
    /// The last known status of each host in the plan that has no Node object.
    pub machines: Vec<NodeStatus>,
    /// When all API servers are to be paused briefly (SIGSTOP) for an etcd leadership transfer, in seconds since the
    /// epoch. Without the pause, etcd would drop writes during the transfer.
    pub pause_at: Option<f64>,
    /// When failing health checks or failing API requests began to block the upgrade, in seconds since the epoch.
    pub blocked_since: Option<u64>,
    /// Why the coordinator will stop the current attempt, once the reboots in progress have finished.
    pub stopping: Option<String>,
    /// Whether a network probe has succeeded on any node in the current attempt.
    pub has_network: bool,
    pub origin: Origin,
    /// The ID and the final state of the rollout that this one has replaced.
    pub previous: Option<(String, State)>,
    /// The version of the ConfigMap, for a write that must fail if the state has changed since it was read.
    pub resource_version: Option<String>,
}

impl UpgradeState {
    pub fn state(&self) -> State {
        State::of(self.phase, self.upgrade_spec.desired_state)
    }
}

/// Reads the upgrade state; `None` if the cluster has never had an upgrade.
///
/// Returns an error if a value in the ConfigMap cannot be parsed. Such a value must not be ignored, because another
/// version of Kindling may have written it.
pub fn read(api: &impl Reader) -> Result<Option<UpgradeState>, KubeError> {
    read_in(api, KUBE_SYSTEM, NAME)
}

/// Reads the state of the last upgrade, even if other work has followed it.
pub fn read_last_upgrade(api: &impl Reader) -> Result<Option<UpgradeState>, KubeError> {
    match read(api)? {
        Some(state) if !state.upgrade_spec.plan.changes_image() => read_in(api, KUBE_SYSTEM, LAST_UPGRADE),
        state => Ok(state),
    }
}

fn read_in(api: &impl Reader, namespace: &str, name: &str) -> Result<Option<UpgradeState>, KubeError> {
    let Some(ConfigMap { data, metadata }) = api.find_config_map(namespace, name)? else { return Ok(None) };
    let plan: Plan = parse(&data, PLAN)?;
    let attempt = parse(&data, ATTEMPT)?;
    let stopping: Option<(u32, String)> = parse_optional(&data, STOPPING)?;
    let before = plan.from().min(plan.kubernetes);
    let kubelets = if data.contains_key(KUBELETS) { parse(&data, KUBELETS)? } else { before };
    let since = if data.contains_key(SINCE) { parse(&data, SINCE)? } else { 0 };
    let mut machines = Vec::new();
    for (name, machine) in &plan.machines {
        let key = machine_key(name);
        let seen = data.contains_key(&key).then(|| parse(&data, &key)).transpose()?;
        machines.push(seen.unwrap_or_else(|| NodeStatus::unreported(name, machine)));
    }
    Ok(Some(UpgradeState {
        upgrade_spec: UpgradeSpec { plan, desired_state: parse(&data, DESIRED_STATE)?, attempt, since },
        stored_plan: StoredPlan { text: data[PLAN].clone(), signature: parse_optional(&data, SIGNATURE)? },
        phase: parse(&data, PHASE)?,
        message: data.get(MESSAGE).cloned().unwrap_or_default(),
        kubelets,
        machines,
        pause_at: parse_optional(&data, PAUSE_AT)?,
        blocked_since: parse_optional(&data, BLOCKED_SINCE)?,
        stopping: stopping.filter(|(of_attempt, _)| *of_attempt == attempt).map(|(_, why)| why),
        has_network: parse_optional(&data, PROBED)? == Some(attempt),
        origin: parse_optional(&data, ORIGIN)?.unwrap_or(Origin { time: since, ..Origin::default() }),
        previous: parse_optional(&data, PREVIOUS)?,
        resource_version: metadata.resource_version,
    }))
}

/// Reads the upgrade state with a node's credentials. Unlike [`read`], returns `None` if access is denied.
///
/// Access is denied until the cluster's first upgrade, because that upgrade creates the RBAC rule that lets nodes read
/// the state.
pub fn read_as_node(api: &impl Reader) -> Result<Option<UpgradeState>, KubeError> {
    none_if_denied(read(api))
}

/// Reads the copy of the upgrade state in `kube-public`, for hosts without API credentials. Returns `None` if access is
/// denied or there is no copy.
pub fn read_public(api: &impl Reader) -> Result<Option<UpgradeState>, KubeError> {
    none_if_denied(read_in(api, KUBE_PUBLIC, NAME))
}

fn none_if_denied(
    upgrade_state: Result<Option<UpgradeState>, KubeError>,
) -> Result<Option<UpgradeState>, KubeError> {
    match upgrade_state {
        Err(error) if error.is_denied() => Ok(None),
        upgrade_state => upgrade_state,
    }
}

/// Patches the ConfigMap that holds the upgrade state. Other functions in this module build the patches.
pub fn update(api: &impl Writer, patch: &Patch) -> Result<(), KubeError> {
    api.patch_config_map(KUBE_SYSTEM, NAME, patch)
}

/// Copies the upgrade state to `kube-public`, where hosts without API credentials can read it.
///
/// The copy omits the status messages, because they may contain pod names, and the author.
pub fn publish(api: &AdminClient<'_>) -> Result<(), KubeError> {
    let data = |namespace: &str| -> Result<BTreeMap<String, String>, KubeError> {
        Ok(api.find_config_map(namespace, NAME)?.map(|map| map.data).unwrap_or_default())
    };
    let (mut wanted, published) = (data(KUBE_SYSTEM)?, data(KUBE_PUBLIC)?);
    wanted.retain(|key, _| ![MESSAGE, STOPPING, ORIGIN].contains(&key.as_str()));
    if wanted == published {
        return Ok(());
    }
    let mut change: BTreeMap<_, _> = published.into_keys().map(|key| (key, None)).collect();
    change.extend(wanted.into_iter().map(|(key, value)| (key, Some(value))));
    public::change(api, NAME, change)
}

fn machine_key(name: &str) -> String {
    format!("{MACHINE}{name}")
}

/// Builds the patch that records the status of a host without a Node object.
pub fn set_host_status(machine: &NodeStatus) -> Patch {
    Patch { data: [(machine_key(&machine.name), Some(text(machine)))].into(), ..Patch::default() }
}

fn parse<T: DeserializeOwned>(data: &BTreeMap<String, String>, key: &str) -> Result<T, KubeError> {
    serde_json::from_str(data.get(key).map_or("", String::as_str)).map_err(|error| KubeError::Answer {
        path: super::paths::UPGRADE_STATE.to_owned(),
        reason: format!("`{key}`: {error}"),
    })
}

fn parse_optional<T: DeserializeOwned>(
    data: &BTreeMap<String, String>,
    key: &str,
) -> Result<Option<T>, KubeError> {
    if data.contains_key(key) { parse(data, key) } else { Ok(None) }
}

fn text(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("the upgrade state should serialize to JSON")
}

/// Builds the ConfigMap for a new upgrade.
pub fn config_map(upgrade_spec: &UpgradeSpec, plan: &StoredPlan) -> ConfigMap {
    let data = [
        (PLAN, plan.text.clone()),
        (DESIRED_STATE, text(&upgrade_spec.desired_state)),
        (ATTEMPT, text(&upgrade_spec.attempt)),
        (SINCE, text(&upgrade_spec.since)),
        (PHASE, text(&Phase::Running)),
    ];
    let signature = plan.signature.as_ref().map(|signature| (SIGNATURE, text(signature)));
    let data = data.into_iter().chain(signature).map(|(key, value)| (key.to_owned(), value)).collect();
    ConfigMap { metadata: Metadata::new(Some(KUBE_SYSTEM), NAME), data }
}

/// Stores a new rollout in place of `last`. Fails with a conflict if the ConfigMap has changed since `last` was read.
pub fn start(
    api: &impl Writer,
    mut rollout: ConfigMap,
    origin: &Origin,
    last: Option<&UpgradeState>,
) -> Result<(), KubeError> {
    rollout.data.insert(ORIGIN.to_owned(), text(origin));
    let Some(last) = last else { return api.create(&rollout) };
    rollout.data.insert(PREVIOUS.to_owned(), text(&(&last.upgrade_spec.plan.id, last.state())));
    rollout.metadata.resource_version.clone_from(&last.resource_version);
    api.replace(&rollout)
}

/// Builds the patch that pauses the upgrade.
///
/// The patch leaves the phase unchanged, so it cannot reopen an upgrade that finishes at the same moment.
pub fn pause() -> Patch {
    change([(DESIRED_STATE, text(&DesiredState::Pause))])
}

/// Builds the patch that resumes or aborts the upgrade. It sets the phase to `Running`, so that a coordinator starts, and
/// clears the cause of a previous stop.
pub fn set_desired_state(upgrade_spec: &UpgradeSpec) -> Patch {
    change([
        (DESIRED_STATE, text(&upgrade_spec.desired_state)),
        (ATTEMPT, text(&upgrade_spec.attempt)),
        (SINCE, text(&upgrade_spec.since)),
        (PHASE, text(&Phase::Running)),
        (MESSAGE, String::new()),
    ])
}

/// Builds the patch that sets [`UpgradeState::stopping`] for the upgrade attempt `attempt`.
pub fn set_stopping(attempt: u32, why: &str) -> Patch {
    change([(STOPPING, text(&(attempt, why)))])
}

/// Builds the patch that sets [`UpgradeState::has_network`] for the upgrade attempt `attempt`.
pub fn set_has_network(attempt: u32) -> Patch {
    change([(PROBED, text(&attempt))])
}

/// Builds the patch that reports the upgrade's phase and status message.
pub fn set_status(phase: Phase, message: &str) -> Patch {
    change([(PHASE, text(&phase)), (MESSAGE, message.to_owned())])
}

/// Builds the patch that aborts the upgrade immediately. The patch also sets the phase to `Done`, so the upgrade does
/// not wait for nodes to finish their assigned tasks.
pub fn abort() -> Patch {
    change([
        (DESIRED_STATE, text(&DesiredState::Abort)),
        (PHASE, text(&Phase::Done)),
        (MESSAGE, String::new()),
    ])
}

/// Builds the patch that sets [`UpgradeState::blocked_since`]. `None` means that the upgrade is not blocked.
pub fn set_blocked_since(since: Option<u64>) -> Patch {
    change([(BLOCKED_SINCE, text(&since))])
}

/// Builds the patch that records `version` as the newest kubelet version that every API server supports.
pub fn set_max_kubelet_version(version: KubernetesVersion) -> Patch {
    change([(KUBELETS, text(&version))])
}

/// Builds the patch that schedules a brief pause of all API servers ([`UpgradeState::pause_at`]). `at` is in seconds
/// since the epoch.
pub fn schedule_pause(at: f64) -> Patch {
    change([(PAUSE_AT, text(&at))])
}

fn change<const N: usize>(data: [(&str, String); N]) -> Patch {
    Patch { data: data.map(|(key, value)| (key.to_owned(), Some(value))).into(), ..Patch::default() }
}

/// Builds the patch that sets a Node's assignment or report annotation. `None` removes the annotation.
pub fn annotate(key: &str, value: Option<&impl Serialize>) -> Patch {
    Patch::annotations([(key.to_owned(), value.map(text))])
}

/// Sets or removes the annotation that assigns an upgrade task to a Node.
///
/// If `unschedulable` is `Some`, the same request also cordons (`true`) or uncordons (`false`) the Node.
pub fn set_assignment(
    api: &AdminClient<'_>,
    node: &str,
    unschedulable: Option<bool>,
    assignment: Option<&Assignment>,
) -> Result<(), KubeError> {
    api.patch_node(node, &annotate(ASSIGNMENT, assignment).with_unschedulable(unschedulable))
}

/// Extracts a node's upgrade status from its Node object, as input for [`model::upgrade::next()`].
///
/// If the Node's assignment or report annotation cannot be parsed, that annotation is treated as absent. The node then
/// repeats the affected upgrade step.
pub fn node_status(node: &Node) -> NodeStatus {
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
        has_failing_server: false,
    }
}
