//! The plain facts from which a node's faults, its metrics and a rollout's checks are derived.
//!
//! Every field has a default, so that any two releases can read each other's facts. Times are seconds since the epoch.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The length of the abbreviated IDs that crictl prints.
pub const CONTAINER_ID_CHARS: usize = 13;
pub const VAR: &str = "/var";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Facts {
    /// Whether the node is a system container, which uses its host's clock and file systems.
    pub in_container: bool,
    /// Whether the node has joined the cluster.
    pub joined: bool,
    /// Whether a restore keeps the node's etcd member from starting.
    pub fenced: bool,
    /// /var, followed by each declared data disk.
    pub file_systems: Vec<FileSystem>,
    /// The units that Kindling manages, and all failed units.
    pub units: Vec<Unit>,
    /// `None` if the node has no container runtime.
    pub runtime: Option<Runtime>,
    /// The [`short_container_id`] of each running container. `None` if the node has no runtime, or it does not respond.
    pub running_containers: Option<BTreeSet<String>>,
    /// The control plane's components that this node should run. Empty if the runtime does not respond.
    pub static_pods: Vec<StaticPod>,
    /// The declared DNS servers.
    pub dns_servers: Vec<Server>,
    /// The declared NTP servers, except those for which chrony has not had time yet.
    pub time_servers: Vec<Server>,
    /// `None` if the node has no etcd member, or the member does not respond.
    pub etcd: Option<Etcd>,
    /// `None` if the node takes no snapshots.
    pub backups: Option<Backups>,
    /// When the kubelet's client certificate expires.
    pub kubelet_certificate_expiry: Option<u64>,
    pub failed_checks: Vec<FailedCheck>,
}

impl Facts {
    /// Finds a unit by its name, with or without `.service`.
    pub fn unit(&self, name: &str) -> Option<&Unit> {
        self.units.iter().find(|it| it.name == name || it.name.strip_suffix(".service") == Some(name))
    }

    pub fn static_pod(&self, name: &str) -> Option<&StaticPod> {
        self.static_pods.iter().find(|it| it.name == name)
    }

    /// Whether the container with this ID, such as a pod's `containerID`, is running. `None` if that is not known.
    pub fn runs_container(&self, id: &str) -> Option<bool> {
        self.running_containers.as_ref().map(|running| running.contains(&short_container_id(id)))
    }
}

/// Abbreviates a container ID, and drops a prefix such as `containerd://`.
pub fn short_container_id(id: &str) -> String {
    id.rsplit('/').next().unwrap_or(id).chars().take(CONTAINER_ID_CHARS).collect()
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileSystem {
    pub mount: String,
    pub mounted: bool,
    pub read_only: bool,
    /// `None` if the file system is not mounted, or does not respond.
    pub space: Option<Space>,
}

/// The free bytes and inodes are those that an unprivileged process can use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Space {
    pub bytes: u64,
    pub free_bytes: u64,
    /// 0 if the file system does not limit its inodes.
    pub inodes: u64,
    pub free_inodes: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unit {
    /// The full name, such as `kubelet.service`.
    pub name: String,
    /// Whether systemd starts the unit at boot.
    pub enabled: bool,
    /// Whether the node's role needs the unit.
    pub required: bool,
    /// systemd's ActiveState and SubState.
    pub state: String,
    pub detail: String,
    /// Changes with every start. Empty if the unit has not started in this boot.
    pub invocation_id: String,
    /// The time since the last start.
    pub age_secs: u64,
    /// The automatic restarts since the last requested start.
    pub restarts: u32,
    /// How many seconds ago the last few of these restarts were, the newest first. Empty after a long run.
    pub recent_restarts: Vec<u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Runtime {
    /// The unit that the kubelet talks to comes last.
    pub units: Vec<String>,
    /// Why the containers cannot be listed.
    pub error: Option<String>,
}

/// The newest container of a static pod.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StaticPod {
    /// The component, such as `kube-apiserver`.
    pub name: String,
    /// `None` if the kubelet has not created the container.
    pub container_id: Option<String>,
    /// `created`, `running`, `exited` or `unknown`.
    pub state: String,
    /// The time since the container was created.
    pub age_secs: u64,
    pub restarts: u32,
    /// Only if the newest container is young, and has had several predecessors.
    pub previous: Option<PreviousRun>,
    /// Why the API server fails its readiness check.
    pub not_ready: Option<String>,
}

/// The container that the newest one has replaced.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PreviousRun {
    pub exit_code: i64,
    pub run_secs: u64,
    /// The time from its exit to its replacement.
    pub backoff_secs: u64,
}

/// A DNS or NTP server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Server {
    /// The address or name, as the cluster file spells it.
    pub address: String,
    pub responds: bool,
    /// Whether the server has ever responded to this node.
    pub has_responded: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Etcd {
    pub has_quorum: bool,
    /// The cluster's active alarms: `NOSPACE` or `CORRUPT`, with the member that raised each.
    pub alarms: Vec<String>,
    /// The size of the database file, which counts against the quota.
    pub bytes: u64,
    pub bytes_in_use: u64,
    /// The quota with which the member runs.
    pub quota_bytes: Option<u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Backups {
    pub interval_secs: u64,
    /// When the newest snapshot on this node was taken.
    pub taken: Option<u64>,
    /// Whether the cluster file declares a destination for copies.
    pub has_destination: bool,
    /// When the newest snapshot with a copy off the node was taken.
    pub copied: Option<u64>,
    /// Whether the last attempt to take or copy a snapshot has failed.
    pub last_attempt_failed: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailedCheck {
    pub name: String,
    pub cause: String,
    pub remedy: String,
}
